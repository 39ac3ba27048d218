package browsertest

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/inspect"
)

func drawn(draw func(*game.Game) string) inspect.Options {
	return inspect.Options{Views: []inspect.View{inspect.PictureOf(draw)}}
}

// shownSVG evaluates to the document of the picture, once it is displayed.
const shownSVG = `(i => i?.complete && i.naturalWidth ? decodeURIComponent(i.src.slice(i.src.indexOf(',') + 1)) : null)(probe.all('.picture img')[0])`

func (b *tab) showsPicture(c *club, id string, seq uint64) {
	b.t.Helper()
	b.isAt(seq)
	s, err := c.games.At(b.t.Context(), id, savepoint.AtSeq(seq))
	require.NoError(b.t, err)
	require.Equal(b.t, web.Picture(&s.Value), value[string](b, shownSVG))
}

func TestPicture_FollowsSlider(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.append("t", game.Joined{Seat: 0, Name: `<a>&"#%é`})
	c.play("t", move(60))
	opts := drawn(web.Picture)
	opts.Views = append(opts.Views, web.Views(c.games))
	b.open(c.page(opts) + gamePath("t"))
	b.showsPicture(c, "t", 60)
	assert.Contains(t, value[string](b, shownSVG), `&lt;a&gt;&amp;&#34;#%é`)

	// Record every frame in which the image is collapsed, or belongs to a different move than the
	// state.
	b.until(`(window.faults = [], window.watching = true, (function check() {
		const image = probe.all('.picture img')[0], move = probe.texts('.state h2')[0].match(/move \d+/)[0];
		if (!image?.height || !image.alt.endsWith(move)) faults.push(move);
		if (watching) requestAnimationFrame(check);
	})(), true)`)
	b.press(strings.Repeat(kb.ArrowLeft, 12))
	b.showsPicture(c, "t", 48)
	b.showsPicture(c, "t", b.drag(0.8, 0.3, 10, 30))
	b.press(kb.End)
	c.play("t", move(65))
	b.showsPicture(c, "t", 65)
	assert.Empty(t, value[[]string](b, `(watching = false, faults)`))

	b.choose("Seen by", "As seen by a spectator")
	b.reads(".picture")
}

func TestPicture_Errors(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("t", move(4))
	b.open(c.page(drawn(func(g *game.Game) string {
		switch g.FreeSeat() {
		case 1:
			panic("<b>no ink</b>")
		case 2:
			return "<html/>"
		case 3:
			return web.Picture(g) + web.Picture(g) // Only the browser rejects a second root element.
		}
		return web.Picture(g)
	})) + gamePath("t"))
	for i, why := range []string{"the browser cannot display this SVG", "which is not SVG", "panicked: <b>no ink</b>"} {
		b.showsPicture(c, "t", 4)
		b.press(strings.Repeat(kb.ArrowLeft, i+1))
		b.isAt(uint64(3 - i))
		b.sees(".picture .problem", why)
		b.reads(".picture img")
		b.sees(".tree", "Players")
		b.press(kb.End)
	}
}

func TestPicture_RunsNoScript(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("t", move(2))
	var loads atomic.Int64
	other := serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { loads.Add(1) }))
	b.open(c.page(drawn(func(*game.Game) string {
		return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 9 9" onload="top.ran = true">
			<script>top.ran = true; fetch(%q)</script><image href=%[1]q width="9" height="9"/></svg>`, other)
	})) + gamePath("t"))
	assert.Contains(t, value[string](b, shownSVG), "<script>")
	assert.False(t, value[bool](b, `probe.settled().then(() => !!window.ran || !!document.querySelector('.picture svg'))`))
	assert.Zero(t, loads.Load())
}

// The example's own page command shows pictures of a closed file, and explains its empty plots.
func TestPicture_ClosedFile(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("t", move(20))
	g := c.load("t").Value
	require.NoError(t, c.db.Close())
	address, kill := start(t, "liaptui", "page", c.path)
	b.open(withToken(t, address+gamePath("t")))
	assert.Equal(t, web.Picture(&g), value[string](b, shownSVG))
	b.open(address)
	b.sees(".quiet", "no running server is attached")

	c.open()
	b.plots(c)
	kill()
}
