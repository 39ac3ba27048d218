package browsertest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestChanges_Lists(t *testing.T) {
	b := newTab(t)
	b.open(serveGo(t, 1))
	b.isAt(1)
	value[bool](b, `import('./path.js').then(m => m.useFields(['HP']) ?? true)`)
	for _, c := range []struct {
		old, now string
		want     []string
	}{
		{`[0, 0]`, `[1, 0]`, []string{"L[0]: 0 → 1"}},
		{`[0, 0]`, `[0, 1]`, []string{"L[1]: 0 → 1"}},
		{`[10, 20]`, `[20, 10]`, []string{"L[0]: 10 → 20", "L[1]: 20 → 10"}},
		{`[1, 2, 3, 4]`, `[1, 3, 4]`, []string{"L[1]: -2"}},
		{`[1, 2, 3, 4]`, `[2, 3, 4, 5]`, []string{"L[0]: -1", "L[3]: 5"}},
		{`null`, `[7, 8]`, []string{"L[0–1]: 7 8"}},
		{`[7]`, `null`, []string{"L[0]: -7"}},
		{`[{R: 1}, {R: 2}, {R: 3}]`, `[{R: 2}, {R: 3}]`, []string{"L[0]: -R 1"}},
		{`[{ID: 'a', HP: 1}, {ID: 'b', HP: 2}, {ID: 'c', HP: 3}]`, `[{ID: 'b', HP: 5}, {ID: 'c', HP: 6}]`,
			[]string{"L[0] (a): -ID a, HP 1", "L[0].HP (b): 2 → 5", "L[1].HP (c): 3 → 6"}},
		{`[[1, 0, 1, 0], [0, 0, 0, 0], [0, 0, 0, 0]]`, `[[0, 1, 0, 0], [0, 0, 0, 0], [0, 0, 0, 0]]`,
			[]string{"L[0][0]: 1 → 0", "L[0][1]: 0 → 1", "L[0][2]: 1 → 0"}},
		{`null`, `{'3,14': 2}`, []string{"L[\"3,14\"]: 2"}},
		{`{}`, `{constructor: 1}`, []string{"L[\"constructor\"]: 1"}},
	} {
		assert.Equal(t, c.want, value[[]string](b, `import('./changes.js').then(m => [...m.changeList(m.changes({L: `+c.old+`}, {L: `+c.now+`}), 60).children]
			.map(li => li.firstChild.textContent + ' ' + (li.querySelector('del') ? '-' : '') + li.lastChild.textContent))`), "%s to %s", c.old, c.now)
	}

	// However two lists are paired, the entries must contain both lists, and must have no more
	// changes than a comparison by position.
	assert.Empty(t, value[string](b, `import('./diff.js').then(({ entries }) => {
		let seed = 1;
		const random = n => (seed = (seed * 48271) % 2147483647) % n, list = () => Array.from({ length: random(12) }, () => random(4));
		for (let i = 0; i < 3000; i++) {
			const a = list(), b = list(), all = entries(a, b), side = name => all.map(e => e[name]).filter(v => v !== undefined).join();
			const byPosition = (a.length > b.length ? a : b).filter((_, i) => a[i] !== b[i]).length;
			if (side('was') !== a.join() || side('is') !== b.join() || all.filter(e => e.changed).length > byPosition
				|| all.some(e => (e.is === undefined ? a[e.key] !== e.was : b[e.key] !== e.is))) return a + ' to ' + b;
		}
		return '';
	})`))
}

func TestChanges_Poker(t *testing.T) {
	type player struct {
		Name   string
		Chips  int
		Hand   []string
		Folded bool
	}
	type poker struct {
		Pot         int
		Bets        [4]int
		Board, Deck []string
		Players     []player
	}
	cards := deck(52)
	before := poker{Pot: 60, Board: cards[8:11], Deck: cards[11:]}
	for i, name := range []string{"North", "East", "South", "West"} {
		before.Players = append(before.Players, player{name, 500, cards[2*i : 2*i+2], false})
	}
	after := poker{Pot: 60, Bets: [4]int{1: 40}, Board: cards[8:12], Deck: cards[12:], Players: slices.Clone(before.Players)}
	after.Players[1].Chips -= 40
	b := newTab(t)
	b.open(serveStates(t, before, after))
	b.reads(".changes li", "Bets[1]: 0 → 40", "Board[3]: "+cards[11], "Deck[0]: "+cards[11], "Players[1].Chips (East): 500 → 460")
	b.reads(".tree del", cards[11])
	b.reads(".tree .board")
	b.illustrate("state-poker")
}

func TestChanges_Drawing(t *testing.T) {
	type point struct{ X, Y int }
	type stroke struct {
		Color  string
		Points []point
	}
	type drawing struct{ Strokes []stroke }
	draw := func(last int) (d drawing) {
		for i := range 60 {
			d.Strokes = append(d.Strokes, stroke{Color: "#1a73e8"})
			for j := range 200 {
				if i < 59 || j < last {
					d.Strokes[i].Points = append(d.Strokes[i].Points, point{i + j, 3 * j})
				}
			}
		}
		return d
	}
	b := newTab(t)
	b.open(serveStates(t, draw(150), draw(151)))
	b.reads(".changes li", "Strokes[59].Points[150]: (209, 450)")
	b.reads(".tree ins", "(209, 450)")
	b.seesInPane(".tree ins")
	b.sees(".tree button", "… 195 more")
	b.illustrate("state-drawing")
}

func TestChanges_World(t *testing.T) {
	b := newTab(t)
	b.open(serveWorld(t, 3))
	b.reads(".changes li", "Tick: 1 → 2", "Units[7000].HP: 100 → 93")
	b.reads(".tree tbody th", "0", "1", "2", "6999", "7000", "7001", "9999")
	b.reads(".tree .omitted :first-child", "… 6,996 more", "… 2,997 more")
	b.seesInPane(".tree .sheet ins")
	b.review("state-world")

	b.click(".tree button", "2,997 more")
	b.sees(".tree tbody th", "7101")
	b.press(kb.ArrowLeft)
	b.sees(".changes li", "Units[7037].HP:")
	b.seesInPane(".tree .sheet ins")
	b.sees(".tree tbody th", "7101") // still expanded
	b.until(`(probe.all('.tree')[0].scrollTop = 1500)`)
	b.press(kb.ArrowRight)
	b.isAt(3)
	b.press(kb.ArrowLeft)
	b.sees(".changes li", "Units[7037].HP:")
	assert.Equal(t, 1500, value[int](b, `probe.all('.tree')[0].scrollTop`), "the user has scrolled away")
	b.click(".tree button", "Show fewer")
	b.reads(".tree tbody th", "0", "1", "2", "7036", "7037", "7038", "9999")

	b.press(kb.Home)
	b.reads(".changes li", "Units[0–9999]: 10,000 elements")
	b.sees(".tree button", "… 9,986 more, 9,986 changed")
}

// TestPage_LargeStates checks that stepping requests each large state alone, once, and before it
// is needed.
func TestPage_LargeStates(t *testing.T) {
	b := newTab(t)
	b.open(serveWorld(t, 60) + "&at=50")
	b.isAt(50)
	for _, seq := range []uint64{49, 48} {
		b.press(kb.ArrowLeft)
		b.isAt(seq)
	}
	const requests = `performance.getEntriesByType('resource').map(r => new URL(r.name)).filter(u => u.pathname === '/states')
		.map(u => u.searchParams.get('at') + '+' + u.searchParams.get('n')).sort()`
	b.until(requests + `.length >= 5`)
	assert.Equal(t, []string{"45+1", "46+1", "47+1", "48+1", "49+2"}, value[[]string](b, requests))
}

// TestChanges_Omitted checks that truncated content is marked as such, and can be expanded.
func TestChanges_Omitted(t *testing.T) {
	type nested struct{ Items map[string]int }
	type long struct {
		Text    string
		Numbers []int
		Gold    map[string]int
		Nested  []nested
		Wages   map[int]int
	}
	before := long{Text: strings.Repeat("a", 700) + "z", Numbers: make([]int, 1000), Gold: map[string]int{}, Wages: map[int]int{}}
	for i := range 10000 {
		before.Gold[fmt.Sprintf("p%05d", i)] = i
	}
	for i := range 201 {
		before.Nested = append(before.Nested, nested{map[string]int{"arrows": 70000 + i}})
		before.Wages[i] = 1
	}
	after := before
	after.Numbers, after.Gold, after.Wages = slices.Clone(before.Numbers), maps.Clone(before.Gold), maps.Clone(before.Wages)
	after.Numbers[700], after.Gold["p07000"] = 5, -1
	delete(after.Gold, "p08000")
	for i := range after.Wages {
		after.Wages[i]++
	}
	b := newTab(t)
	b.open(serveStates(t, before, after))
	b.sees(".tree ins[title='Numbers[700]: was 0']", "5")
	b.sees(".tree ins", "-1")
	b.reads(".tree del", "8000")
	assert.Less(t, value[int](b, `probe.all('.tree *').length`), 500)
	b.review("state-omitted")

	b.sees(".tree dd", "… 101 more characters")
	b.click(".tree dd button", "Show all")
	b.sees(".tree dd", "az")
	b.click(".tree button", "… 197 more")
	b.click(".tree button", "… 97 more")
	b.sees(".tree td", "70199")
	b.click(".changes button", "… 144 more")
	b.sees(".changes li", "Wages[200]: 1 → 2")
}

func TestPage_LongNames(t *testing.T) {
	id, actor := strings.Repeat("3rpgbsl2hdc-", 10), strings.Repeat("W", 60)
	b := newTab(t)
	s, address := tallies(t, newPath(t), added{})
	for i := range 9 {
		_, err := s.Append(t.Context(), id, added{fmt.Sprint("a_long_phase_", i), 1}, savepoint.By(actor))
		require.NoError(t, err)
	}
	// isUncut waits until the text of an element fits in it, and the element in the window.
	isUncut := func(selector string) {
		t.Helper()
		b.until(script(`(e => e.scrollWidth <= e.clientWidth && e.clientWidth > 0 && e.getBoundingClientRect().right <= innerWidth)(probe.all(%s)[0])`, selector))
	}
	b.open(address + "machine?kind=tally&id=" + id)
	b.reads("h1", id)
	b.sees(".row .actor", actor)
	for _, selector := range []string{"h1", ".row .event", ".scroll", "section.event"} {
		isUncut(selector)
	}
	b.review("page-long-names")

	b.click("nav a", "Records")
	b.sees(".foot", "9 records")
	isUncut(".log td:nth-child(2)")
	b.until(`probe.all('.log .id small')[0].getBoundingClientRect().right <= probe.all('.log .id')[0].getBoundingClientRect().right`)
	b.illustrate("page-long-records")
}
