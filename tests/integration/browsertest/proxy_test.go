package browsertest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/inspect"
)

const forwardHost = "proxy_set_header Host $http_host;"

// site serves the example's table and the inspector, which admits everyone.
func (c *club) site() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", c.tables())
	mux.Handle("/debug/", inspect.Handler(c.db, inspect.Options{Allow: func(*http.Request) bool { return true }, Actions: operator}))
	return mux
}

func byName(address string) string { return strings.Replace(address, "127.0.0.1", hostName, 1) }

// behindNginx returns the URL at which nginx serves a handler under a host name and a path prefix.
func behindNginx(t *testing.T, h http.Handler, settings string) string {
	t.Helper()
	return byName(startNginx(t, fmt.Sprintf("location /games/ { proxy_pass %s; %s }", serve(t, h), settings)).url) + "games/"
}

// plots makes moves in c until the overview plots them. The first ones may precede its first sample.
func (b *tab) plots(c *club) {
	b.t.Helper()
	const plotted = `document.querySelectorAll('.activity:not([hidden]) .line0[d]').length === 2`
	for i := 0; i < 100 && !value[bool](b, plotted); i++ {
		c.play(fmt.Sprint("plotted-", i), move(1))
		time.Sleep(200 * time.Millisecond)
	}
	b.until(plotted)
	b.until(`document.querySelector('.quiet').hidden`)
}

// With a bare proxy_pass, everything can be viewed, and a write fails with an error that names the
// missing setting.
func TestProxy_Bare(t *testing.T) {
	b, c := newTab(t), newClub(t)
	address := behindNginx(t, c.site(), "")
	c.play("t", move(3))
	b.open(address + "debug/" + gamePath("t"))
	assert.False(t, value[bool](b, `isSecureContext`))
	b.isAt(3)
	c.play("t", move(9))
	b.isAt(9)
	b.click("button", "Actions")
	b.sees(".would", forwardHost)

	b.open(address + "table?id=t")
	b.sees(".south .name", "Bot 1")
	b.open(address)
	b.click("button:enabled", "Play with three bots")
	b.sees("#refusal", forwardHost)
	b.review("table-proxy")
}

func TestProxy_Configured(t *testing.T) {
	b, c := newTab(t), newClub(t)
	address := behindNginx(t, c.site(), forwardHost)
	id := b.host(address, "Maple", "Play with three bots")
	g := c.play(id, hostMoves(game.Declaration, 0))
	b.shows("#hand", g.Value.Players[0].Hand)

	b.open(address + "debug/" + gamePath(id))
	b.isAt(g.Seq)
	b.preview("Mark", "Adds a record")
	b.confirm("through the proxy")
	assert.Equal(t, g.Seq+1, c.load(id).Seq)

	// A page of another origin still can do neither.
	b.open(byName(serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "another site") }))))
	for path, body := range map[string]string{
		"debug/action": fmt.Sprintf(`{"action":"mark","kind":"liaptui","id":%q,"at":1,"reason":"forged"}`, id),
		"new":          `{"Name":"Forged"}`,
	} {
		b.until(script(`fetch(%s, { method: 'POST', mode: 'no-cors', credentials: 'include', body: %s }).then(() => true, () => true)`, address+path, body))
	}
	assert.Equal(t, g.Seq+1, c.load(id).Seq)
	kinds, err := c.db.Kinds(t.Context())
	if assert.NoError(t, err) {
		assert.EqualValues(t, 1, kinds[0].Machines)
	}
}

func TestProxy_PrefixNotStripped(t *testing.T) {
	b, c := newTab(t), newClub(t)
	p := newProxy(t, strings.Trim(strings.TrimPrefix(serve(t, c.site()), "http:"), "/"))
	b.open(byName(p.url) + "games/")
	b.sees("body", "end both location and proxy_pass with a slash")
}

// Neither page depends on a stream getting through.
func TestProxy_NoStreaming(t *testing.T) {
	for name, front := range map[string]func(*testing.T, http.Handler) string{
		"buffering": func(t *testing.T, h http.Handler) string {
			return behindNginx(t, h, "proxy_ignore_headers X-Accel-Buffering;")
		},
		"TimeoutHandler": func(t *testing.T, h http.Handler) string { return serve(t, http.TimeoutHandler(h, time.Hour, "")) },
		"no Flush": func(t *testing.T, h http.Handler) string {
			return serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(struct{ http.ResponseWriter }{w}, r) }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			overview, c := newTab(t), newClub(t)
			address, table := front(t, c.site()), overview.window()
			c.play("t", move(1))
			overview.open(address + "debug/")
			table.open(address + "table?id=t")
			table.sees(".south .name", "Bot 1")
			c.play("t", move(2))
			table.sees(".west .name", "Bot 2")
			overview.plots(c)
			overview.reads(".notice")
		})
	}
}

// A browser has six connections to a server, and an insecure context has no Web Locks.
func TestWindows_Ten(t *testing.T) {
	first, c := newTab(t), newClub(t)
	address, windows := byName(serve(t, c.site())), []*tab{first}
	for len(windows) < 10 {
		windows = append(windows, first.window())
	}
	for i, b := range windows {
		c.play(fmt.Sprint(i), move(1))
		b.open(fmt.Sprint(address, "table?id=", i))
		b.sees(".south .name", "Bot 1")
	}
	for i, b := range windows {
		c.play(fmt.Sprint(i), move(2))
		b.sees(".west .name", "Bot 2")
		assert.False(t, value[bool](b, `document.hidden || isSecureContext`))
	}

	for i, b := range windows {
		b.open(address + "debug/" + gamePath(fmt.Sprint(i)))
		b.isAt(2)
	}
	for i, b := range windows {
		c.play(fmt.Sprint(i), move(3))
		b.isAt(3)
	}
	first.press(kb.Home)
	first.isAt(1)
}
