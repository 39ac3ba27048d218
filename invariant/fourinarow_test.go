package invariant_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

// rack is the state of four in a row. A cell is 0 if empty, or the number of a player.
type rack struct {
	Columns             [7][6]int
	Next, Moves, Winner int
}

type dropped struct{ Column int }

func (e dropped) Apply(g *rack, _ savepoint.Meta) error {
	row := slices.Index(g.Columns[e.Column][:], 0)
	g.Columns[e.Column][row] = g.Next
	for _, d := range [][2]int{{1, 0}, {0, 1}, {1, 1}, {1, -1}} {
		if g.run(e.Column, row, d[0], d[1])+g.run(e.Column, row, -d[0], -d[1]) > 4 {
			g.Winner = g.Next
		}
	}
	g.Next, g.Moves = 3-g.Next, g.Moves+1
	return nil
}

// run counts the current player's stones from a cell in one direction.
func (g *rack) run(x, y, dx, dy int) int {
	if x < 0 || x > 6 || y < 0 || y > 5 || g.Columns[x][y] != g.Next {
		return 0
	}
	return 1 + g.run(x+dx, y+dy, dx, dy)
}

func rackGames(t testing.TB) *savepoint.DB {
	kind := savepoint.Kind[rack]{Name: "rack", New: func() rack { return rack{Next: 1} }, Events: savepoint.Events[rack]{"dropped": dropped{}}, Unrecorded: true}
	db, games := openAt(t, savepoint.Memory, kind)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 40 {
		var events []savepoint.Event[rack]
		for g := kind.New(); g.Winner == 0 && g.Moves < 42; {
			if e := (dropped{r.IntN(7)}); g.Columns[e.Column][5] == 0 {
				events = append(events, must(e, e.Apply(&g, savepoint.Meta{})))
			}
		}
		play(t, games, fmt.Sprint("game-", i), events...)
	}
	return db
}

func TestLearn_FourInARow(t *testing.T) {
	assert.Equal(t, []string{"with 'dropped', `Columns.*` changes in 1 place"}, core(learn(t, rackGames(t), "rack")))
}
