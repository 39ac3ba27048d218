package keeptest

import (
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/keep"
)

type player struct {
	table *table
	score int
	out   chan string
}

type table struct {
	players []*player
	current *player
	dice    *rand.Rand
	moved   time.Time
	bonus   map[int]int `keep:"-"`
	rules   io.Closer
	house   *house
}

type house struct{ rake int }

var classic = &house{1}

func newTable() *table {
	t := &table{dice: rand.New(rand.NewPCG(1, 2)), bonus: map[int]int{}, rules: io.NopCloser(nil), house: classic}
	t.players = []*player{{table: t, out: make(chan string)}, {table: t}}
	return t
}

// roll returns a move function that also calls extra.
func roll(extra func(t *table, n int)) func(*table, int) bool {
	return func(t *table, n int) bool {
		t.current, t.moved = t.players[n%2], time.Now()
		t.current.score += t.dice.IntN(6)
		extra(t, n)
		return n < 9
	}
}

func TestRestarts_Passes(t *testing.T) {
	moves := 0
	Restarts(t, keep.Kind[table]{Name: "table"}, newTable, roll(func(*table, int) { moves++ }))
	assert.Equal(t, 20, moves)
}

func TestRestarts_GlobalGenerator(t *testing.T) {
	var global *rand.Rand
	Restarts(t, keep.Kind[table]{Name: "table"}, func() *table {
		global = rand.New(rand.NewPCG(3, 4))
		return newTable()
	}, roll(func(t *table, _ int) { t.current.score += global.IntN(1000) }))
}

func TestRestarts_Finds(t *testing.T) {
	calls := 0
	for want, extra := range map[string]func(*table, int){
		`after move 3, table.players\[1\].score is \d+ with restarts, but \d+ without\n.*not stored(?s:.*)table.bonus`: func(t *table, n int) {
			t.current.score += t.bonus[n-3]
			t.bonus[n] = 100
		},
		`move 0 works without a restart, but after one it panics: .*nil pointer(?s:.*)table.rules \(connection\)`: func(t *table, _ int) { _ = t.rules.Close() },
		`after move 0, table.house.rake is 5 with restarts, but 1 without`: func(t *table, _ int) {
			if t.house != classic {
				t.house.rake = 5
			}
		},
		`after move 0, table.current is .* with restarts, but a reference to shared value`: func(t *table, _ int) {
			if t.rules == nil {
				t.current = new(*t.current)
			}
		},
		`two games without any restart differ after move 0: table.players\[0\].score .* deterministic`: func(t *table, _ int) {
			calls++
			t.current.score = calls
		},
	} {
		err := restarts(t.Context(), keep.Kind[table]{Name: "table"}, newTable, roll(extra))
		if assert.Error(t, err, want) {
			assert.Regexp(t, want, err.Error())
		}
	}
	assert.ErrorContains(t, restarts(t.Context(), keep.Kind[table]{Name: "table", Skip: []string{"table.x"}}, newTable, nil), "Skip lists")
}
