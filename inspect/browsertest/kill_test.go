package browsertest

import (
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// sight is what a player reads from the table.
type sight struct {
	Step   string
	Phase  string
	Mine   bool   // the player is to move
	Led    int    // how many pieces the turn was begun with
	Piles  string // a number that may be declared
	Pieces []string
}

func (b *tab) sight() sight {
	b.t.Helper()
	return value[sight](b, `({
		Step: felt.dataset.step ?? '', Phase: felt.dataset.phase, Mine: !!document.querySelector('.south[data-moves]'),
		Led: +document.querySelector('.play[data-n]')?.dataset.n || 0, Piles: document.querySelector('.numbers :enabled')?.textContent ?? '',
		Pieces: [...document.querySelectorAll('[data-piece]')].map(e => e.dataset.piece),
	})`)
}

// move makes a move that is allowed whatever the deal is.
func (b *tab) move() {
	b.t.Helper()
	switch s := b.sight(); s.Phase {
	case game.Preparation:
		b.click("button", "New deal")
	case game.Declaration:
		b.press(s.Piles + kb.Enter)
	default:
		b.press("123456"[:max(1, s.Led)] + kb.Enter)
	}
}

// seq returns the latest seq of the tab's table. Players are not told it, so it asks the inspector.
func (b *tab) seq() uint64 {
	b.t.Helper()
	return value[uint64](b, `fetch('debug/savepoint/machine' + location.search + '&kind=liaptui').then(r => r.json()).then(m => m.seq)`)
}

// next returns the player who is to move at a step other than those that are done, or any player
// who sees that the game is over.
func next(people []*tab, done ...string) (b *tab, s sight) {
	people[0].t.Helper()
	people[0].repeat("to find who is to move", func() bool {
		for _, b = range people {
			if s = b.sight(); s.Mine && !slices.Contains(done, s.Step) || s.Phase == game.GameOver {
				return true
			}
		}
		return false
	})
	return b, s
}

// TestTable_Kill: two people play a whole game against the example program, which is killed three times in the middle of a turn. Nobody reloads a page, and
// the file has exactly the moves that they made.
func TestTable_Kill(t *testing.T) {
	host, guest := newTab(t), newTab(t)
	people, names := []*tab{host, guest}, map[*tab]string{host: "Maple", guest: "Cedar"}
	host.use(phone)
	guest.use(phone)
	path := newPath(t)
	args := []string{"-db", path, "-http", lastingAddress(t), "-tables", "1", "-games", "1", "-pace", "0", "-turn", "1h"}
	address, kill := start(t, "liaptui", args...)
	id := host.host(address, names[host], "Invite friends")
	guest.join(host, names[guest])
	host.click("button", "Start with bots")

	restart := func(meanwhile func()) {
		kill()
		for _, b := range people {
			b.sees("#notice", "The server is away")
		}
		meanwhile()
		_, kill = start(t, "liaptui", args...)
		for _, b := range people {
			b.reads("#notice")
		}
	}
	made, kills := map[uint64]string{}, 0
	b, s := next(people)
	first := b.seq()
	for done := []string(nil); s.Phase != game.GameOver; b, s = next(people, done...) {
		made[b.seq()+1], done = names[b], append(done, s.Step)
		if s.Led == 0 || kills == 3 {
			b.move()
			continue
		}
		switch kills++; kills {
		case 1: // while a player thinks
			restart(func() { b.picture("table-away-phone") })
			require.Equal(t, s, b.sight())
			b.move()
		case 2: // and the player moves without a server
			restart(b.move)
		case 3: // while a move is on its way
			b.move()
			restart(func() {})
		}
	}
	assert.Equal(t, 3, kills)
	host.sees("#status", "the game")
	guest.reads(".scores tbody td", value[[]string](host, `probe.texts('.scores tbody td')`)...)
	last := host.seq()
	host.click("a", "How did this game go?")
	host.reads("h1", id)
	host.isAt(last)

	kill()
	verify(t, path)
	assert.Equal(t, made, movesOfPeople(t, path, id, first))
	t.Log(len(made), "moves of people")
}

// movesOfPeople returns who has made each move after a record, but for those of the clock.
func movesOfPeople(t *testing.T, path, id string, after uint64) map[uint64]string {
	t.Helper()
	db, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	moves := map[uint64]string{}
	for r, err := range db.Events(t.Context(), "liaptui", id, savepoint.EventRange{}) {
		require.NoError(t, err)
		if r.Seq > after && r.Origin != savepoint.OriginTimeout {
			moves[r.Seq] = r.Actor
		}
	}
	return moves
}
