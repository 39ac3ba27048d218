package browsertest

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// A match is a game of two people and two bots on the example server.
type match struct {
	t       *testing.T
	path    string   // the database file
	backend string   // the server's address
	args    []string // the server's arguments
	people  []*tab   // the host, then the guest
	names   map[*tab]string
	id      string
	next    *process          // the server that is taking over, if any
	first   uint64            // the seq before the first move by a person
	made    map[uint64]string // who made each move, by seq
}

func newMatch(t *testing.T) *match {
	t.Helper()
	host, guest := newTab(t), newTab(t)
	m := &match{
		t: t, path: newPath(t), backend: lastingAddress(t),
		people: []*tab{host, guest}, names: map[*tab]string{host: "Maple", guest: "Cedar"}, made: map[uint64]string{},
	}
	m.args = []string{"-db", m.path, "-http", m.backend, "-tables", "1", "-games", "1", "-pace", "0", "-turn", "1h"}
	return m
}

// sitDown opens a table at a URL, seats both people and starts the game.
func (m *match) sitDown(url string) {
	m.t.Helper()
	host, guest := m.people[0], m.people[1]
	m.id = host.host(url, m.names[host], "Invite friends")
	guest.join(host, m.names[guest])
	host.click("button", "Start with bots")
}

// seq returns the game's latest seq. It bypasses any proxy.
func (m *match) seq() uint64 {
	m.t.Helper()
	var head struct{ Seq uint64 }
	m.people[0].repeat("to read the seq", func() bool {
		r, err := http.Get(withToken(m.t, "http://"+m.backend+"/debug/savepoint/"+gamePath(m.id)))
		require.NoError(m.t, err)
		defer r.Body.Close()
		if r.StatusCode == http.StatusForbidden && m.next != nil {
			m.next.address() // It has another token.
			return false
		}
		require.Equal(m.t, http.StatusOK, r.StatusCode)
		require.NoError(m.t, json.NewDecoder(r.Body).Decode(&head))
		return true
	})
	return head.Seq
}

// play plays the game to its end. Each interruption is called once, in the middle of a turn, and
// must make the move of the player that it is given.
func (m *match) play(interruptions ...func(*tab)) {
	m.t.Helper()
	b, s := next(m.people)
	m.first = m.seq()
	for done := []string(nil); s.Phase != game.GameOver; b, s = next(m.people, done...) {
		m.made[m.seq()+1], done = m.names[b], append(done, s.Step)
		if s.Led == 0 || len(interruptions) == 0 {
			b.move()
			continue
		}
		interruptions[0](b)
		interruptions = interruptions[1:]
	}
	require.Empty(m.t, interruptions, "the game ended too early")
	host, guest := m.people[0], m.people[1]
	host.sees("#status", "the game")
	guest.reads(".scores tbody td", value[[]string](host, `probe.texts('.scores tbody td')`)...)
}

// checkFile verifies the file, and checks that it contains each move of the people exactly once.
// No server may be running.
func (m *match) checkFile() {
	m.t.Helper()
	verify(m.t, m.path)
	db, err := savepoint.Open(m.path, &savepoint.Options{ReadOnly: true})
	require.NoError(m.t, err)
	defer db.Close()
	stored := map[uint64]string{}
	for r, err := range db.Events(m.t.Context(), "liaptui", m.id, savepoint.EventRange{}) {
		require.NoError(m.t, err)
		if r.Seq > m.first && r.Origin != savepoint.OriginTimeout {
			stored[r.Seq] = r.Actor
		}
	}
	assert.Equal(m.t, m.made, stored)
	m.t.Log(len(stored), "moves of people")
}
