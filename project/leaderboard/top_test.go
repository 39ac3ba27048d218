package leaderboard

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestTop_MatchesASort(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	empty, err := l.Top(l.ctx, 10, "")
	require.NoError(t, err)
	assert.Equal(t, []Standing{}, empty)

	random := rand.New(rand.NewPCG(1, 2))
	var want []Standing
	for i := range 80 {
		id := fmt.Sprintf("%02d", i)
		limit := []int{3, 12, 1000, 2 * maxLabeled, 1 << 30}[i%5]
		wins := 1 + random.IntN(limit)
		l.ok(l.scores.Save(l.ctx, id, Score{Wins: wins}))
		want = append(want, Standing{Name: "player " + id, Wins: wins, You: id == "07"})
	}
	slices.SortStableFunc(want, func(x, y Standing) int { return cmp.Compare(y.Wins, x.Wins) })
	for _, n := range []int{0, 1, 10, 40, 75, 80, 1000} {
		best, err := l.TopWithNames(l.ctx, n, "07", func(id string) (string, error) { return "player " + id, nil })
		require.NoError(t, err)
		assert.Equal(t, want[:min(n, len(want))], best, "the best %d", n)
	}
	_, err = l.Top(l.ctx, -1, "")
	assert.ErrorContains(t, err, "pass 0 or more")
}

func TestTop_LoadsOnlyTheBest(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	for i, wins := range append([]int{99, 100, 0, -1}, slices.Repeat([]int{1}, 20)...) {
		name := string(rune('a' + i))
		l.ok(l.scores.Save(l.ctx, name, Score{Name: name, Wins: wins}))
	}
	l.close()

	var loaded sync.Map
	quiet := setup{options: savepoint.Options{NoVerify: true, NoRecoverAll: true}}
	l = openWithScores(t, quiet, path, func(s *Score) { loaded.Store(s.Name, true) })
	loaded.Clear()
	assert.Equal(t, "B:100 A:99 E:1", l.best())
	assert.Len(t, maps.Collect(loaded.Range), 3)
}

func TestTop_IncludesAScoreThatRisesPastTheSearch(t *testing.T) {
	for _, beginsFirst := range []string{"search", "win"} {
		t.Run(beginsFirst, func(t *testing.T) {
			path := tempFile(t)
			l := openLeague(t, path)
			l.ok(l.scores.Save(l.ctx, "ann", Score{Name: "ANN", Wins: 2}))
			l.play("first", "bob count")
			l.ok(l.scores.Save(l.ctx, "bob", Score{Name: "BOB", Wins: 1})) // The names only identify the scores.
			l.play("second", "bob")
			l.close()

			// The search pauses when it loads Ann's score, and the win when it loads Bob's.
			paused := make(chan bool, 2)
			resume := map[string]chan bool{"ANN": make(chan bool), "BOB": make(chan bool)}
			var loaded sync.Map
			quiet := setup{options: savepoint.Options{NoVerify: true, NoRecoverAll: true}}
			l = openWithScores(t, quiet, path, func(s *Score) {
				if _, again := loaded.LoadOrStore(s.Name, true); !again && resume[s.Name] != nil {
					paused <- true
					<-resume[s.Name]
				}
			})
			best := make(chan string, 1)
			counted := make(chan error, 1)
			calls := []func(){
				func() { best <- l.best() },
				func() { counted <- l.Count(l.ctx, "second") },
			}
			if beginsFirst == "win" {
				slices.Reverse(calls)
			}
			for _, call := range calls {
				go call()
				<-paused
			}
			close(resume["BOB"])
			assert.NoError(t, <-counted)
			close(resume["ANN"])
			assert.Equal(t, "ANN:2 BOB:2", <-best)
		})
	}
}
