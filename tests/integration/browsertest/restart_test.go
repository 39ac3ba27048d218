package browsertest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTable_Hiccup checks that a lost connection is not reported as a restart.
func TestTable_Hiccup(t *testing.T) {
	b, c := newTab(t), newClub(t)
	var down, askedResumed atomic.Bool
	tables := c.tables()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.URL.Path == "/resumed" {
			askedResumed.Store(true)
		}
		tables.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { _ = server.Config.Close() })
	c.play("bots", move(20))
	b.open(server.URL + "/table?id=bots")
	b.reads("#restart", invitation)

	down.Store(true)
	server.CloseClientConnections()
	b.sees("#notice", "The server is unreachable")
	c.play("bots", move(120))
	step := b.sight().Step
	down.Store(false)
	b.until(script(`felt.dataset.step !== %s`, step))
	value[bool](b, `fetch('tables').then(r => r.ok)`) // A request that the page has begun arrives first.
	value[bool](b, `probe.settled()`)
	b.reads("#restart", invitation)
	require.False(t, askedResumed.Load())
}

// TestTable_OlderFile restarts the server on an older copy of the file. The page reports that it
// had seen a later move.
func TestTable_OlderFile(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("bots", move(20))
	require.NoError(t, c.db.Close())
	older, err := os.ReadFile(c.path)
	require.NoError(t, err)
	olderPath := newPath(t)
	require.NoError(t, os.WriteFile(olderPath, older, 0o600))
	c.open()
	c.play("bots", move(30))
	require.NoError(t, c.db.Close())

	backend := lastingAddress(t)
	address, kill := start(t, "liaptui", "-db", c.path, "-http", backend, "-tables", "1")
	b.open(address + "table?id=bots")
	b.reads("#restart", invitation)
	kill()
	start(t, "liaptui", "-db", olderPath, "-http", backend, "-tables", "1")
	b.reads("#restart", "The server restarted. The game resumed at move 20, but this page had already seen move 30.")
}

// TestTable_NewGame checks that a game which began after a restart is not reported as resumed. That
// happens on a new file, where the bots use the same IDs again.
func TestTable_NewGame(t *testing.T) {
	b, c := newTab(t), newClub(t)
	address := serve(t, c.tables())
	c.play("bots", move(20))
	b.open(address + "table?id=bots")
	b.reads("#restart", invitation)
	value[bool](b, `import(new URL('page/restart.js', location)).then(m => m.noteRestart('bots', {Process: 'next', Move: 1})).then(() => true)`)
	b.reads("#restart", "The server restarted without this game, and began a new one.")
}
