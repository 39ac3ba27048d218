package browsertest

import (
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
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

// seq returns the latest seq of the tab's table, according to the inspector.
func (b *tab) seq() uint64 {
	b.t.Helper()
	return value[uint64](b, script(`fetch(%s).then(r => r.json()).then(m => m.seq)`, withToken(b.t, "debug/savepoint/"+gamePath(b.query("id")))))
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
// The server is killed with the command that it prints, and the pages report the move that was
// the last in the file.
func TestTable_Kill(t *testing.T) {
	m := newMatch(t)
	host := m.people[0]
	for _, b := range m.people {
		b.use(phone)
	}
	server := launch(t, "liaptui", m.args...)
	m.sitDown(server.address())
	host.reads("#restart", invitation)
	host.review("table-invitation")
	restart := func(meanwhile func()) {
		server.killAsPrinted(t)
		stored := m.storedSeq()
		for _, b := range m.people {
			b.sees("#notice", "The server is unreachable")
			b.until(`/^The game was at move \d+\. .* run its command again/.test(restart.textContent)`)
		}
		meanwhile()
		server = launch(t, "liaptui", m.args...)
		server.address()
		server.prints("resumed the game with people " + m.id + ` at move \d+$`)
		for _, b := range m.people {
			b.reads("#notice")
			b.until(script(`new RegExp(%s).test(restart.textContent)`, fmt.Sprintf(`^The server restarted\. The game resumed at move %d[,;] (the|this) `, stored)))
		}
	}
	m.play(func(b *tab) { // while a player thinks
		before := b.sight()
		restart(func() { b.picture("table-away-phone") })
		require.Equal(t, before, b.sight())
		b.sees("#restart", "the last move that this page had seen")
		b.review("table-resumed")
		b.move()
	}, func(b *tab) { // the player moves while the server is down
		restart(b.move)
	}, func(b *tab) { // while a move is in flight
		b.move()
		restart(func() {})
	})
	last := host.seq()
	host.admit("debug/savepoint/")
	host.click("a", "Replay in the inspector")
	host.reads("h1", m.id)
	host.isAt(last)

	server.kill()
	m.checkFile()
}

const invitation = "Try killing the server: its terminal shows the command."

// killAsPrinted runs the command that the server has printed for killing it.
func (p *process) killAsPrinted(t *testing.T) {
	t.Helper()
	words := strings.Fields(p.prints(`(kill -9|taskkill /F /PID) \d+$`))
	require.Equal(t, strconv.Itoa(p.pid), words[len(words)-1])
	if words[0] == "kill" { // It may exist only as a builtin of the shell.
		words = []string{"sh", "-c", strings.Join(words, " ")}
	}
	require.NoError(t, exec.Command(words[0], words[1:]...).Run())
	require.Error(t, p.wait())
}

// storedSeq returns the game's latest seq in the file. No server may be running.
func (m *match) storedSeq() uint64 {
	m.t.Helper()
	db, err := savepoint.Open(m.path, &savepoint.Options{ReadOnly: true})
	require.NoError(m.t, err)
	defer db.Close()
	for r, err := range db.Events(m.t.Context(), "liaptui", m.id, savepoint.EventRange{Newest: true}) {
		require.NoError(m.t, err)
		return r.Seq
	}
	return 0
}
