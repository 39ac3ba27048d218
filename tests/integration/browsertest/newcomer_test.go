package browsertest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
)

// serveUnreliably is like serve, but also returns a function that takes the server down or brings it
// back.
func serveUnreliably(t *testing.T, h http.Handler) (address string, setDown func(bool)) {
	var down atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { _ = server.Config.Close() })
	return server.URL + "/", func(is bool) {
		down.Store(is)
		server.CloseClientConnections()
	}
}

// A double click opens one table, and a click after coming back to the lobby opens another.
func TestTable_DoubleClick(t *testing.T) {
	b, c := newTab(t), newClub(t)
	b.open(serve(t, c.tables()))
	b.sees("#do-bots:enabled", "")
	b.until(`[1, 2].map(() => probe.all('#do-bots')[0].click())`)
	b.sees(".south .name", "")
	first := b.query("id")
	b.until(`history.back() ?? true`)
	b.click("button", "Play with three bots")
	b.sees(".south .name", "")
	var ids []string
	for head, err := range c.games.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		ids = append(ids, head.ID)
	}
	assert.ElementsMatch(t, []string{first, b.query("id")}, ids)
}

// Enter makes the move after a visit to the rules, and after passing over their button.
func TestTable_EnterAfterRules(t *testing.T) {
	b, c := newTab(t), newClub(t)
	id := b.host(serve(t, c.tables()), "Maple", "Play with three bots")
	const keys = "123456"
	turn := func() (hand []game.Piece, n int) {
		g := c.play(id, func(s *savepoint.State[game.Game]) bool { return s.Value.Phase == game.Turn && s.Value.ToMove == 0 }).Value
		b.shows("#hand", g.Players[0].Hand)
		b.sees("#do-play", "Choose")
		if len(g.Plays) == 0 {
			return g.Players[0].Hand, 1
		}
		return g.Players[0].Hand, len(g.Plays[0].Pieces)
	}

	hand, n := turn()
	b.press(keys[:n])
	b.tabTo("#help", "")
	b.press(kb.Enter)
	for _, rule := range []string{"total must not be 8", "0 in two rounds in a row", "no piece above 9 points", "multiplied by 2"} {
		b.sees("dialog", rule)
	}
	b.press(kb.Escape)
	b.reads("dialog")
	b.press(kb.Enter)
	b.shows("#hand", hand[n:])

	hand, n = turn()
	b.tabTo("#help", "")
	b.press(keys[:n] + kb.Enter)
	b.shows("#hand", hand[n:])
}

// The reason for each disabled declaration is on the page.
func TestTable_ForbiddenDeclarations(t *testing.T) {
	b, c := newTab(t), newClub(t)
	id := b.host(serve(t, c.tables()), "Maple", "Play with three bots")
	g := c.declareFive(id)
	b.reads(".numbers :disabled", "3")
	b.reads("#forbidden", "Not 3: the total must not be 8.")
	b.review("table-forbidden")

	const zero = "Not 0: that would be your third 0 in a row."
	for _, want := range []struct {
		others [3]int
		zeros  int
		reason string
	}{
		{[3]int{4, 2, 2}, 0, "Not 0: the total must not be 8."},
		{[3]int{4, 4, 2}, 1, ""},
		{[3]int{game.Undeclared, 4, 4}, 2, zero},
		{[3]int{1, 2, 2}, 2, zero + " Not 3: the total must not be 8."},
	} {
		g.Players[0].Zeros = want.zeros
		seats := []web.Seat{{Declared: game.Undeclared}}
		for i, n := range want.others {
			g.Players[i+1].Declared = n
			seats = append(seats, web.Seat{Declared: n})
		}
		table := map[string]any{"Allowed": g.Allowed(0), "Seats": seats}
		assert.Equal(t, want.reason, value[string](b, script(`import(new URL('page/words.js', location)).then(m => m.forbidden(%s))`, table)))
	}
}

// declareFive deals so that the first seat declares last, and has the others declare five piles.
func (c *club) declareFive(id string) game.Game {
	g := c.play(id, phase(game.Preparation)).Value
	deal := game.Deal(&g, c.dice)
	for deal.Starter != 1 || len(deal.Asking) > 0 {
		deal = game.Deal(&g, c.dice)
	}
	c.append(id, deal)
	c.play(id, phase(game.Declaration))
	for i, piles := range []int{1, 2, 2} {
		c.append(id, game.Declared{Seat: i + 1, Piles: piles})
	}
	return c.load(id).Value
}

// The invitation is a link that works on other hosts, or says how to get one on this port.
func TestTable_Invitation(t *testing.T) {
	host, guest, c := newTab(t), newTab(t), newClub(t)
	local, err := url.Parse(serve(t, c.tables()))
	require.NoError(t, err)
	host.host(local.String(), "Maple", "Invite friends")
	host.reads("#actions code", "-http 0.0.0.0:"+local.Port())

	network := strings.Replace(local.String(), "127.0.0.1", hostName, 1)
	id := host.host(serve(t, web.Handler(c.games, web.Clock{}, network)), "Maple", "Invite friends")
	host.reads("#link", network+"table?id="+id)
	host.reads("#actions code")
	guest.join(host, "Cedar")
	guest.reads("#link", network+"table?id="+id)
}

// The countdown stands still while the server is down, and runs again when it is back.
func TestTable_CountdownWithoutServer(t *testing.T) {
	b, c := newTab(t), newClub(t)
	address, setDown := serveUnreliably(t, web.Handler(c.games, web.Clock{Turn: time.Hour}, ""))
	id := b.host(address, "Maple", "Play with three bots")
	c.play(id, func(s *savepoint.State[game.Game]) bool { return s.Value.Phase == game.Turn && s.Value.ToMove == 0 })
	b.sees("#status", "Your turn")
	setDown(true)
	b.sees("#notice", "The server is unreachable")
	const countdown = `probe.texts('#seconds')[0] + document.getElementById('time').style.scale`
	stopped := value[string](b, countdown)
	assert.Equal(t, stopped, value[string](b, `new Promise(done => setTimeout(done, 1300)).then(() => `+countdown+`)`))
	setDown(false)
	b.reads("#notice")
	b.until(script(countdown+` !== %s`, value[string](b, countdown)))
}

// The hand and its buttons are in view without scrolling, on the smallest phones too.
func TestTable_SmallPhones(t *testing.T) {
	b, c := newTab(t), newClub(t)
	id := b.host(serve(t, c.tables()), "Maple", "Play with three bots")
	inView := func(name string) {
		for _, size := range [][2]int64{{320, 480}, {320, 568}, {320, 720}, {360, 640}, {375, 701}, {390, 760}, {1280, 800}} {
			b.use(screen{"", size[0], size[1], "light"})
			value[bool](b, `probe.settled()`)
			b.picture(fmt.Sprint(name, "-", size[0], "x", size[1]))
			assert.Empty(t, value[[]string](b, `probe.all('#mine button, #forbidden').filter(e => e.getBoundingClientRect().bottom > innerHeight).map(probe.text)`), size)
			assert.LessOrEqual(t, value[int64](b, `document.documentElement.scrollWidth`), size[0])
		}
	}
	c.declareFive(id)
	b.sees("#forbidden", "")
	inView("table-small-declare")
	c.play(id, hostMoves(game.Turn, 3))
	b.sees("#status", "Your turn: play")
	b.press("1")
	inView("table-small-turn")
}
