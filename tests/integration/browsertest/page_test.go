package browsertest

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/inspect"
)

// page mounts the inspector under a path, and returns its URL.
func (c *club) page(opts inspect.Options) string {
	mux := http.NewServeMux()
	mux.Handle("/debug/savepoint/", inspect.Handler(c.db, opts))
	return serve(c.t, mux) + "debug/savepoint/"
}

func gamePath(id string) string { return "machine?kind=liaptui&id=" + url.QueryEscape(id) }

// isAt waits until the timeline and the state are at a move.
func (b *tab) isAt(seq uint64) {
	b.t.Helper()
	b.sees(fmt.Sprintf(`[role=slider][aria-valuenow="%d"]`, seq), "")
	b.until(script(`probe.texts('.state h2')[0].replaceAll(',', '').match(/move (\d+)/)[1] == %s`, seq))
}

// showsMove waits until the page is at a move and shows the hands that the library returns for it.
func (b *tab) showsMove(c *club, id string, seq uint64) {
	b.t.Helper()
	b.isAt(seq)
	s, err := c.games.At(b.t.Context(), id, savepoint.AtSeq(seq))
	require.NoError(b.t, err)
	var hands []game.Piece
	for _, p := range s.Value.Players {
		hands = append(hands, p.Hand...)
	}
	b.until(script(`[...probe.find('.tree tr', 'Hand').querySelectorAll('.list > :not(del)')].map(probe.text).join(' ') === %s`, strings.Trim(fmt.Sprintf("%d", hands), "[]")))
}

// drag drags along the strip at the top of the timeline, which represents the entire game, between
// two fractions of its width. It returns the move that ends up selected.
func (b *tab) drag(from, to float64, least, most uint64) (seq uint64) {
	b.t.Helper()
	b.repeat(fmt.Sprint("to drag to a move from ", least, " to ", most), func() bool {
		box := value[[3]float64](b, `(r => [r.x, r.y, r.width])(probe.all('[role=slider]')[0].getBoundingClientRect())`)
		x, y, width := box[0], box[1]+6, box[2]
		b.do(chromedp.DragAndDropXY(x+from*width, y, x+to*width, y, 4))
		seq = value[uint64](b, `probe.settled().then(() => +probe.all('[role=slider]')[0].ariaValueNow)`)
		return least <= seq && seq <= most
	})
	return seq
}

func TestPage_Machines(t *testing.T) {
	b, c := newTab(t), newClub(t)
	b.open(c.page(inspect.Options{}))
	b.sees("main", "Machines by phase")
	c.play("final", phase(game.GameOver))
	c.play("table-1", phase(game.Turn))
	c.play("table-2", phase(game.Declaration))
	b.reads(".machines .id", "table-2", "table-1", "final") // without a reload
	b.sees(".kind li", "declaration")
	b.reads("[name=backup]") // no actions unless they are allowed
	b.review("page-overview")

	b.click(".kind li a", "game_over")
	b.reads(".machines .id", "final")
	b.choose("Phase", "All phases")
	b.reads(".machines .id", "table-2", "table-1", "final")
	b.review("page-machines")
	b.fill("[aria-label='Id begins with']", "table")
	b.reads(".machines .id", "table-1", "table-2")
	b.click("a", "table-1")
	b.showsMove(c, "table-1", c.load("table-1").Seq)
	b.until(`history.back() ?? true`)
	b.reads(".machines .id", "table-1", "table-2")
}

// A server's scores are a kind of their own, and nobody is playing.
func TestPage_QuietOverviewOfTwoKinds(t *testing.T) {
	b, c := newTab(t), newClub(t)
	scores, err := savepoint.Register(c.db, savepoint.Kind[struct{ Wins int }]{Name: "score", Strategy: savepoint.SnapshotOnly})
	require.NoError(t, err)
	c.play("table-1", move(3))
	_, err = scores.Save(t.Context(), strings.Repeat("a-long-id-", 8), struct{ Wins int }{1})
	require.NoError(t, err)

	b.open(c.page(inspect.Options{}))
	b.reads(".machines .id small", "score", "liaptui")
	b.until(`(kind => kind.getBoundingClientRect().right <= kind.closest('td').getBoundingClientRect().right)(document.querySelector('.machines .id small'))`)
	b.sees(".quiet", "Plots appear")
	b.until(`document.querySelector('.activity').hidden`)
	b.review("page-quiet")

	b.plots(c)
	b.review("page-busy")
}

func TestPage_Game(t *testing.T) {
	const id = "table-7"
	b, c := newTab(t), newClub(t)
	c.ago.Store(int64(time.Hour))
	middle := c.play(id, func(s *savepoint.State[game.Game]) bool {
		return s.Value.Round > 4 && s.Value.Turn > 1 && len(s.Value.Plays) == 3
	})
	later := c.play(id, func(s *savepoint.State[game.Game]) bool { return s.Value.Round > middle.Value.Round })
	end := c.play(id, phase(game.GameOver)).Seq
	b.open(c.page(drawn(web.Picture)) + gamePath(id) + fmt.Sprint("&at=", middle.Seq))
	b.showsMove(c, id, middle.Seq)
	b.reads(".tree del", strings.Fields(strings.Trim(fmt.Sprintf("%d", middle.Value.Plays[2].Pieces), "[]"))...)
	b.sees("header .status", "games.db")
	b.reads("[name=actions]")
	b.review("page-game")

	b.click("button", "Compare from here")
	b.fill("input[aria-label=Move]", fmt.Sprint(later.Seq, kb.Enter))
	b.isAt(later.Seq)
	b.until(script(`location.search.includes(%s)`, fmt.Sprintf("at=%d&from=%d", later.Seq, middle.Seq)))
	b.open(value[string](b, `location.href`)) // The URL contains all of this.
	b.sees(".changes li", fmt.Sprintf("Round: %d → %d", middle.Value.Round, later.Value.Round))
	b.sees(".state", fmt.Sprint("compared with move ", middle.Seq))
	b.review("page-compare")
	b.click("button", "Compared with")
	b.sees("h3", "What it changed")

	b.showsMove(c, id, b.drag(0.5, 1, end, end))
	b.showsMove(c, id, b.drag(0.9, 0.5, end*4/10, end*6/10))

	b.fill("input[aria-label=Move]", fmt.Sprint(end-3, kb.Enter))
	b.isAt(end - 3)
	b.click("button", "Play")
	b.showsMove(c, id, end)
}

func TestPage_Follow(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(20))
	b.open(c.page(inspect.Options{}) + gamePath("game"))
	b.isAt(20)
	for _, seq := range []uint64{21, 150} {
		c.play("game", move(seq))
		b.showsMove(c, "game", seq)
	}
	b.click("button", "Back")
	c.play("game", move(155))
	b.reads(".controls .of", "of 155")
	b.showsMove(c, "game", 149) // A user who is viewing a move stays on it.
	b.click("button[aria-pressed=false]", "Follow")
	b.showsMove(c, "game", 155)
}

func TestPage_Keyboard(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(60))
	c.play("other", move(5))
	b.open(c.page(inspect.Options{}))
	b.tabTo("nav a", "Machines")
	b.press(kb.Enter)
	b.sees(".foot", "2 machines")
	b.press("/ga")
	b.reads(".machines .id", "game")
	b.sees(".foot", "1 found")
	b.repeat("to open the game", func() bool { // The list is redrawn if the two letters were typed far apart.
		b.tabTo(".machines a", "game")
		b.press(kb.Enter)
		return value[bool](b, `location.pathname.endsWith('/machine')`)
	})
	b.isAt(60)
	b.tabTo("[role=slider]", "")
	b.press(kb.ArrowLeft)
	b.showsMove(c, "game", 59)
	b.press(kb.Home)
	b.isAt(1)
	b.press(kb.ArrowRight, kb.ModifierShift)
	b.isAt(11)
	b.press("c" + kb.End)
	b.isAt(60)
	b.sees(".state", "compared with move 11")
	b.press("?")
	b.sees("dialog", "Keys")
	b.review("page-keys")
	b.press(kb.Escape)
	b.reads("dialog")
}

// TestPage_Restart checks that an open page reports that its server was killed, and resumes after
// the restart, once the new address has been opened.
func TestPage_Restart(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("t0001-g0001", move(30))
	require.NoError(t, c.db.Close())
	args := []string{"-db", c.path, "-http", lastingAddress(t), "-tables", "1", "-games", "1", "-pace"}
	address, kill := start(t, "liaptui", append(args, "1h")...)
	b.open(withToken(t, address+"debug/savepoint/"+gamePath("t0001-g0001")))
	b.isAt(30)
	kill()
	b.sees(".notice", "The server has not answered")
	b.review("page-away")
	start(t, "liaptui", append(args, "0")...)
	b.sees(".notice", "open the address that the server has printed")
	b.admit("./")
	b.sees(".tree", "game_over")
	b.until(`!probe.find('.notice', 'server')`)
}

// TestPage_Command checks that the page command shows a file using an application's types, and
// without them through the socket of a server that starts in the meantime.
func TestPage_Command(t *testing.T) {
	const id = "t0001-g0001"
	b, c := newTab(t), newClub(t)
	c.play(id, move(30))
	require.NoError(t, c.db.Close())
	address, kill := start(t, "liaptui", "page", c.path)
	b.open(withToken(t, address))
	b.click("a", id)
	b.isAt(30)
	b.press(kb.ArrowLeft)
	b.isAt(29)
	state := value[[]string](b, `probe.texts('.tree .list').sort()`)
	require.NotEmpty(t, state)
	kill()

	address, _ = start(t, "savepoint", "page", c.path)
	b.open(withToken(t, address+gamePath(id)))
	b.reads(".controls .of", "of 30")
	b.sees("section.event h2", "")
	b.review("page-untyped")
	c.open()
	c.play(id, move(45))
	b.showsMove(c, id, 45)
	b.fill("input[aria-label=Move]", "29"+kb.Enter)
	b.showsMove(c, id, 29)
	assert.Equal(t, state, value[[]string](b, `probe.texts('.tree .list').sort()`))
}
