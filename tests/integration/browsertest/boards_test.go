package browsertest

import (
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
)

// marksCells waits until exactly these cells are marked as changed. Each is given as the headers
// of its row and column, followed by its text.
func (b *tab) marksCells(cells ...string) {
	b.t.Helper()
	b.until(script(`JSON.stringify(probe.all('.tree .board .changed').map(td =>
		[td.parentNode.cells[0], td.closest('table').rows[0].cells[td.cellIndex], td].map(probe.text).join(' '))) === JSON.stringify(%s)`, cells))
}

// seesInPane waits until an element is within the visible part of the state's pane.
func (b *tab) seesInPane(selector string) {
	b.t.Helper()
	b.until(script(`(r => probe.all(%[1]s)[0].contains(document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2)))(probe.all(%[1]s)[0].getBoundingClientRect())`, selector))
}

// illustrate is like review, but runs only if screenshots are requested. It is for views whose
// kinds of elements another test already reviews.
func (b *tab) illustrate(name string) {
	b.t.Helper()
	if *pictures != "" {
		b.review(name)
	}
}

func TestBoard_Go(t *testing.T) {
	b := newTab(t)
	b.open(serveGo(t, 80))
	b.reads(".changes li", "Board[3][14]: 0 → 2", "Turn: 1 → 0", "Score[1]: 39 → 40")
	b.marksCells("3 14 2")
	assert.Equal(t, 361, value[int](b, `probe.all('.board tbody td').length`))
	assert.Equal(t, "solid", value[string](b, `getComputedStyle(probe.all('.changed')[0]).outlineStyle`), "marked by more than color")
	b.click(".board .changed", "")
	b.reads(".board + p", "Board[3][14]: 0 → 2")
	b.review("state-go")

	b.click("button", "Show as list")
	b.reads(".board")
	b.reads(".tree details ins[title*='14']", "2")
	b.press(kb.ArrowLeft)
	b.isAt(79)
	b.reads(".board") // the choice persists
	b.click("button", "Show as grid")
	b.sees(".board .changed", "1")
}

func TestBoard_Chess(t *testing.T) {
	type piece struct{ Color, Kind string }
	type chess struct {
		Pieces  map[string]string
		Squares [64]string
		Board   [8][8]*piece
	}
	position := func(pieces map[string]string) chess {
		c := chess{Pieces: pieces}
		for square, name := range pieces {
			row, column := '8'-square[1], square[0]-'a'
			c.Squares[8*row+column] = name
			c.Board[row][column] = &piece{map[byte]string{'w': "white", 'b': "black"}[name[0]], name[1:]}
		}
		return c
	}
	after := chessPieces()
	after["e4"] = after["e2"]
	delete(after, "e2")
	b := newTab(t)
	b.open(serveStates(t, position(chessPieces()), position(after)))
	b.marksCells("4 e wP", "2 e wP", "32 +4 wP", "48 +4 wP", "4 4 white P", "6 4 white P")
	b.reads(".tree .board del", "wP", "wP", "white P")
	b.reads(".changes .path", "Pieces[\"e4\"]:", "Pieces[\"e2\"]:", "Squares[36] (row 4, col 4):", "Squares[52] (row 6, col 4):", "Board[4][4]:", "Board[6][4]:")
	b.illustrate("state-chess")
}

func TestBoard_Forms(t *testing.T) {
	type point struct{ X, Y int }
	type forms struct {
		Ints   [361]int
		Bytes  [361]byte
		Rows   [6][7]uint8
		Board  [9]string
		Texts  map[string]int
		Points map[point]string
		Arrays map[[2]int]bool
	}
	before := forms{Texts: map[string]int{"0,0": 1}, Points: map[point]string{{-2, -1}: "a"}, Arrays: map[[2]int]bool{{-1e6, 5}: true}}
	after := forms{Texts: map[string]int{"0,0": 1, "3,14": 2}, Points: map[point]string{{-2, -1}: "a", {1, -3}: "b"}, Arrays: map[[2]int]bool{{-1e6, 5}: true, {1e6, 7}: true}}
	after.Ints[300], after.Bytes[360], after.Rows[5][3], after.Board[4] = 1, 2, 1, "X"
	b := newTab(t)
	b.open(serveStates(t, before, after))
	b.marksCells("285 +15 1", "342 +18 2", "5 3 1", "3 +1 X", "14 3 2", "-3 1 b", "7 1000000 ✓")
	b.reads(".tree details:last-child thead th", "-1000000", "…", "1000000")
	b.sees(".changes li", "Bytes[360] (row 18, col 18): 0 → 2")
	b.seesInPane(".tree .changed")
	b.illustrate("state-boards")
	assert.Equal(t, "AAAAAQAAAA==", value[string](b, `fetch('states?kind=game&id=g').then(r => r.json()).then(a => a.states[0].state.Rows[5])`),
		"other clients get base64")
}

func TestBoard_Large(t *testing.T) {
	type land struct{ Terrain [200][200]byte }
	var after land
	after.Terrain[150][120], after.Terrain[190][3] = 1, 2
	b := newTab(t)
	b.open(serveStates(t, land{}, after))
	b.marksCells("150 120 1")
	b.seesInPane(".tree .changed")
	b.sees(".tree .omitted", "32 of 200 rows and 32 of 200 columns, 1 changed cell not shown")
	b.illustrate("state-large-board")
	b.click(".tree button", "Show more")
	b.sees(".tree .omitted", "64 of 200 rows")
}

func TestBoard_NotBoards(t *testing.T) {
	type lists struct {
		Totals                  [4]int
		Bets                    [9]int
		Nine, Sixteen, Stock    []string
		Two, Four               [][]string
		Hands                   [4][4]int
		Log                     []int
		Seats, Held, Resolution map[string]int
	}
	cards := deck(52)
	after := lists{
		Nine: cards[:9], Sixteen: cards[:16], Stock: cards[:36], Two: [][]string{cards[:7], cards[7:14]}, Four: slices.Collect(slices.Chunk(cards, 13)),
		Log: make([]int, 25), Seats: map[string]int{"p1": 1, "p2": 2}, Held: map[string]int{"H7": 1, "C2": 1, "D5": 1}, Resolution: map[string]int{"800x600": 1},
	}
	before := after
	before.Log = make([]int, 24)
	b := newTab(t)
	b.open(serveStates(t, before, after))
	b.reads(".changes li", "Log[24]: 0")
	b.reads(".tree .board")
}
