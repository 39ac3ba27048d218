package browsertest

import (
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/inspect"
)

// A narrow window offers the speeds too, and the address follows a replay while it runs.
func TestPlayback_Address(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(300))
	b.use(screen{"", 700, 800, "light"})
	b.open(c.page(drawn(web.Picture)) + gamePath("game") + "&at=1")
	b.isAt(1)
	b.choose("Speed", "10 / s")
	b.until(`(window.addresses = new Set(), setInterval(() => addresses.add(location.search), 10))`)
	b.click("button", "Play")
	b.until(`probe.all('[role=slider]')[0].ariaValueNow > 25`)
	b.picture("page-replay-700")
	assert.Greater(t, value[int](b, `addresses.size`), 1)
	b.click("button", "Stop")
	b.until(`new URLSearchParams(location.search).get('at') === probe.all('[role=slider]')[0].ariaValueNow`)

	b.use(screen{"", 320, 568, "light"})
	b.sees("[aria-label=Speed]", "")
	b.until(`document.documentElement.scrollWidth <= innerWidth`)
	b.picture("page-replay-320")
}

// A replay continues after an outage with the move at which it stopped.
func TestPlayback_Outage(t *testing.T) {
	b := openPlayback(t, 0)
	frames := value[[]frame](b, simulate+"window.played ??= simulatePlayback(() => 5, 20, now => now > 1000 && now < 6000)")
	var moves []int
	for _, f := range frames {
		moves = append(moves, f.Move)
	}
	assert.Len(t, slices.Compact(moves), playbackMoves-1)
	assert.Greater(t, frames[len(frames)-1].At, 6000.0)
}

// The filters of a game's moves are part of its address.
func TestPage_FiltersInAddress(t *testing.T) {
	b, c := newTab(t), newClub(t)
	name := c.play("game", move(20)).Value.Players[1].Name
	b.open(c.page(inspect.Options{}) + gamePath("game"))
	b.isAt(20)
	b.choose("Event", "declared")
	b.choose("Actor", name)
	b.until(`location.search.includes('event=declared&actor=')`)
	b.open(value[string](b, `location.href`))
	b.reads(".records .row .event", "declared")
	b.reads(".records .row .actor", name)

	for _, width := range []int64{900, 700} { // A window without the list still shows a filter that is in use.
		b.use(screen{"", width, 800, "light"})
		b.sees("[aria-label=Event]", "")
		b.picture(script("page-filter-%s", width))
	}
	b.choose("Event", "All events")
	b.choose("Actor", "All actors")
	b.until(`!/event|actor/.test(location.search)`)
	b.reads(".records")
}

// A search that finds nothing because of how it is written says what to write instead.
func TestPage_SearchMistakes(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(20))
	inspector := c.page(inspect.Options{})
	b.open(inspector + gamePath("game"))
	b.isAt(20)
	for _, search := range [][2]string{
		{"Ann Lee", `No state has a field “Ann”. To find a value, name its field, as in Name="Ann Lee".`},
		{"Round=1 Name=Ann Lee Turn=2", `No state has a field “Lee”. Put quotes around a value with spaces: Name="Ann Lee".`},
		{"Round=1 Pils", "No state has a field “Pils”."},
		{"Round=abc", "“Round” never holds text. Compare it with a number, as in Round=3."},
		{"Phase=abc", "No move matches."},
		{"Name=Bot 1", `No state has a field “1”. Put quotes around a value with spaces: Name="Bot 1".`},
	} {
		b.fill("[name=where]", search[0]+kb.Enter)
		b.reads(".found [role=status]", search[1])
	}
	b.review("page-mistake")
	b.fill("[name=where]", "bot 1"+kb.Enter)
	b.click("button", "Show the moves of “Bot 1”")
	b.until(`String([...new Set(probe.texts('.records .row .actor'))]) === 'Bot 1'`)

	b.open(inspector + "machines?where=Round%3Dabc")
	b.sees(".foot", "never holds text")

	b.open(inspector + "records?actor=nobody")
	b.sees(".foot", "in the same letter case")
	b.fill("[name=actor]", "BOT 1")
	b.click("button", "Show the records of “Bot 1”")
	b.sees(".log td", "Bot 1")
	assert.Equal(t, "Bot 1", b.query("actor"))
}
