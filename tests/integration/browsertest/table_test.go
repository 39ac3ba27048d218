package browsertest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
)

// tables returns the pages for players. No timer runs: the clock is only shown.
func (c *club) tables() http.Handler {
	return web.Handler(c.games, web.Clock{Turn: 45 * time.Second, Pace: time.Second}, "")
}

// host opens a table with a button in the lobby, and returns its ID.
func (b *tab) host(address, name, button string) string {
	b.t.Helper()
	b.open(address)
	b.sees("button:enabled", button)
	b.fill("#name", name)
	b.click("button", button)
	b.sees(".south .name", name)
	return b.query("id")
}

// join takes a seat using the link that the host is shown.
func (b *tab) join(host *tab, name string) {
	b.t.Helper()
	b.open(value[string](host, `probe.texts('#link')[0]`))
	b.fill("#name", name)
	b.click("button", "Sit down")
	b.sees(".south .name", name)
}

// shows waits until exactly these pieces are in an element.
func (b *tab) shows(selector string, pieces []game.Piece) {
	b.t.Helper()
	b.until(script(`'[' + probe.all(%s).map(e => e.dataset.piece).join(' ') + ']' === %s`, selector+" [data-piece]", fmt.Sprintf("%d", pieces)))
}

// hostMoves returns a condition that holds when the first seat is to move in a phase, after the
// given number of plays in the turn.
func hostMoves(phase string, plays int) func(*savepoint.State[game.Game]) bool {
	return func(s *savepoint.State[game.Game]) bool {
		return s.Value.Phase == phase && s.Value.ToMove == 0 && len(s.Value.Plays) == plays
	}
}

func TestTable_WithBots(t *testing.T) {
	b, c := newTab(t), newClub(t)
	address := serve(t, c.tables())
	id := b.host(address, "Maple", "Play with three bots")

	g := c.play(id, hostMoves(game.Declaration, 0)).Value
	b.shows("#hand", g.Players[0].Hand)
	b.reads(".numbers :enabled", strings.Fields(strings.Trim(fmt.Sprint(g.Allowed(0)), "[]"))...)
	b.review("table-declare")
	b.click(".numbers button", fmt.Sprint(g.Allowed(0)[2]))
	b.sees(".south .piles", fmt.Sprint("0/", g.Allowed(0)[2]))

	g = c.play(id, func(s *savepoint.State[game.Game]) bool {
		g := &s.Value
		return hostMoves(game.Turn, 3)(s) && g.Round > 1 && g.Turn > 1 && len(g.Plays[0].Pieces) == 2 && len(g.Players[0].Hand) > 4
	}).Value
	hand := g.Players[0].Hand
	b.shows("#hand", hand)
	for _, p := range g.Plays {
		b.shows(fmt.Sprint("#seat-", p.Seat), p.Pieces)
	}
	b.click("#piece-0", "")
	b.sees("#do-play:disabled", "Choose 2 pieces")
	b.click("#piece-1", "")
	b.sees("a", "Replay in the inspector")
	b.review("table-turn")
	b.press(kb.Enter) // plays, though the last click has left the focus on a piece
	b.shows(".south", hand[:2])
	b.shows("#hand", hand[2:])

	b.click("button", "Rules")
	b.review("table-rules")
	b.click("dialog button", "Close")

	c.play("bots", move(120))
	b.click("a", "Liap Tui")
	b.reads("#tables h2", "Your games", "Watch")
	b.review("table-lobby")
	b.click("#tables a", "Maple")

	g = c.play(id, phase(game.GameOver)).Value
	var scores []string
	for _, p := range g.Players {
		scores = append(scores, fmt.Sprint(p.Score))
	}
	b.sees("#status", "the game")
	b.reads(".scores tbody td:last-child", scores...)
	b.review("table-over")

	b.open(address + "table?id=none")
	b.sees("main", "There is no such table.")
	b.review("table-none")
}

// TestTable_Friends checks that people can join by a link, that each sees only their own hand and a
// spectator none, and that names are shown as typed.
func TestTable_Friends(t *testing.T) {
	const first, second = `<img src=x onerror=f()>`, `"><script>f()</script>`
	host, guest, spectator, c := newTab(t), newTab(t), newTab(t), newClub(t)
	address := serve(t, c.tables())
	id := host.host(address, first, "Invite friends")
	host.review("table-invite")

	spectator.open(address + "table?id=" + id)
	spectator.fill("#name", " "+kb.Enter)
	spectator.sees("#refusal", "Type a name first.")
	spectator.review("table-join")
	spectator.fill("#name", "Wil")
	guest.join(host, second)
	spectator.sees(".name", second)
	spectator.press("low")
	spectator.reads("#name", "Willow") // Another player joining does not disturb what is being typed.

	host.sees("#actions", "2 seats are free")
	host.click("button", "Start with bots")
	host.sees(".name", "Bot 2")
	g := c.play(id, phase(game.Declaration)).Value
	for b, hand := range map[*tab][]game.Piece{host: g.Players[0].Hand, guest: g.Players[1].Hand, spectator: nil} {
		b.sees("[data-phase=declaration]", "")
		b.shows("body", hand)
		b.reads(".name", first, second, "Bot 1", "Bot 2")
		b.reads("#history") // It would reveal the other player's hand.
	}
	spectator.sees("#actions", "You are watching.")
	spectator.open(address)
	spectator.reads(".players > span", first, second, "Bot 1", "Bot 2")
}

// TestTable_Screens checks that no elements of a full table overlap, on screens from a small phone
// to a laptop.
func TestTable_Screens(t *testing.T) {
	b, c := newTab(t), newClub(t)
	id := b.host(serve(t, c.tables()), "A name of all 24 letters", "Play with three bots")
	fits := func(name string) {
		for _, size := range [][2]int64{{360, 660}, {390, 760}, {740, 360}, {820, 1100}, {1024, 680}} {
			b.use(screen{"", size[0], size[1], "light"})
			value[bool](b, `probe.settled()`)
			b.picture(fmt.Sprint(name, "-", size[0]))
			assert.Empty(t, value[[]string](b, `probe.overlaps('.plate, .play .piece, .backs, #centre > *, #last, .own .disc, header > *')`), size)
			assert.LessOrEqual(t, value[int64](b, `document.documentElement.scrollWidth`), size[0])
		}
	}
	// Deal until the starter has a set of five.
	g := c.play(id, phase(game.Preparation)).Value
	var deal game.Dealt
	var large game.Played
	for len(large.Pieces) < 5 {
		deal = game.Deal(&g, c.dice)
		dealt := g.Clone()
		require.NoError(t, dealt.Do(deal))
		if sets := game.Sets(dealt.Players[dealt.Starter].Hand); len(dealt.Asking) == 0 {
			large = game.Played{Seat: dealt.Starter, Pieces: sets[len(sets)-1]}
		}
	}
	c.append(id, deal)
	c.play(id, phase(game.Turn))
	c.append(id, large)
	c.play(id, phase(game.TurnResults))
	b.sees("#status", fmt.Sprint(len(large.Pieces), " piles"))
	fits("table-full")
	c.play(id, phase(game.Scoring))
	b.sees("#status", "is over")
	fits("table-scores")
}

func TestTable_Keyboard(t *testing.T) {
	b, c := newTab(t), newClub(t)
	b.open(serve(t, c.tables()))
	b.sees("#do-bots:enabled", "")
	b.tabTo("#name", "")
	b.press("Cedar" + kb.Enter)
	b.reads(".south .name", "Cedar")
	id := b.query("id")

	g := c.play(id, hostMoves(game.Declaration, 0)).Value
	b.sees("#status", "How many piles")
	piles := fmt.Sprint(g.Allowed(0)[1])
	b.press(piles + kb.Enter)
	b.sees("#news", "You declare "+piles)

	g = c.play(id, func(s *savepoint.State[game.Game]) bool { return hostMoves(game.Turn, 0)(s) && s.Value.Turn == 1 }).Value
	b.shows("#hand", g.Players[0].Hand)
	b.sees("#status", "begin with any set")
	b.press("18")
	b.sees("#do-play:disabled", "That is not a set")
	b.tabTo("#piece-0", "")
	b.press(" ")
	b.tabTo("#do-play", "Play a single piece")
	b.press(kb.Enter)
	b.shows(".south", g.Players[0].Hand[7:])
}

// TestTable_LateAnswer checks that a player whose turn has come again can move, even if the
// response to their last move is still in flight.
func TestTable_LateAnswer(t *testing.T) {
	b, c := newTab(t), newClub(t)
	tables := c.tables()
	id := b.host(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if tables.ServeHTTP(w, r); r.URL.Path == "/declare" {
			<-t.Context().Done()
		}
	})), "Maple", "Play with three bots")
	c.play(id, hostMoves(game.Declaration, 0))
	b.click(".numbers :enabled", "")
	b.sees(".south .piles", "")
	before := c.play(id, func(s *savepoint.State[game.Game]) bool { return s.Value.Phase == game.Turn && s.Value.ToMove == 0 })
	b.sees("#status", "Your turn")
	b.move()
	b.sees(".south .piece", "")
	assert.Equal(t, before.Seq+1, c.load(id).Seq)
}

func TestTable_TimeUp(t *testing.T) {
	b := newTab(t)
	address, _ := start(t, "liaptui", "-db", newPath(t), "-http", "localhost:0", "-tables", "1", "-turn", "1s", "-pace", "50ms")
	b.host(address, "Maple", "Play with three bots")
	// The clock waits for the first declaration. A weak hand is first offered a redeal.
	b.until(`probe.all('#do-keep:enabled').forEach(keep => keep.click()) || probe.all('.numbers :enabled').length > 0`)
	assert.Empty(t, value[[]string](b, `probe.texts('#seconds')`))
	b.click(".numbers :enabled", "")
	b.sees(".south .plate", "away")
}
