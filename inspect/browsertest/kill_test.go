package browsertest

import (
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// sight is what a player can see at the table.
type sight struct {
	Step   string
	Phase  string
	Mine   bool   // the player is to move
	Led    int    // the number of pieces that were led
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

// seq returns the latest seq of the tab's table. It asks the inspector, because the seq is not sent
// to players.
func (b *tab) seq() uint64 {
	b.t.Helper()
	return value[uint64](b, `fetch('debug/savepoint/machine' + location.search + '&kind=liaptui').then(r => r.json()).then(m => m.seq)`)
}

// next returns the player who is to move at a step that is not in done, or any player who sees that
// the game is over.
func next(people []*tab, done ...string) (b *tab, s sight) {
	people[0].t.Helper()
	people[0].repeat("to find who is to move", func() bool {
		for _, b = range people {
			if s = b.sight(); (s.Mine && !slices.Contains(done, s.Step)) || s.Phase == game.GameOver {
				return true
			}
		}
		return false
	})
	return b, s
}

// TestTable_Kill plays a full game against the example server, which is killed three times in the
// middle of a turn. No page is reloaded, and the file contains exactly the players' moves.
func TestTable_Kill(t *testing.T) {
	m := newMatch(t)
	host := m.people[0]
	for _, b := range m.people {
		b.use(phone)
	}
	address, kill := start(t, "liaptui", m.args...)
	m.sitDown(address)
	restart := func(meanwhile func()) {
		kill()
		for _, b := range m.people {
			b.sees("#notice", "The server is unreachable")
		}
		meanwhile()
		_, kill = start(t, "liaptui", m.args...)
		for _, b := range m.people {
			b.reads("#notice")
		}
	}
	m.play(func(b *tab) { // while a player thinks
		before := b.sight()
		restart(func() { b.picture("table-away-phone") })
		require.Equal(t, before, b.sight())
		b.move()
	}, func(b *tab) { // the player moves while the server is down
		restart(b.move)
	}, func(b *tab) { // while a move is in flight
		b.move()
		restart(func() {})
	})
	last := host.seq()
	host.click("a", "How did this game go?")
	host.reads("h1", m.id)
	host.isAt(last)

	kill()
	m.checkFile()
}
