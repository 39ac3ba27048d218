package savepointtest_test

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
)

type cup struct{ Rolls []int }

// thrown rolls twice. With Peek, its Check rejects it and reports two rolls of its own.
type thrown struct{ Peek bool }

func (e thrown) Check(_ *cup, m savepoint.Meta) error {
	if e.Peek {
		return peek{m.Rand().IntN(1e9), m.Rand().IntN(1e9)}
	}
	return nil
}

func (thrown) Apply(c *cup, m savepoint.Meta) error {
	c.Rolls = append(c.Rolls, m.Rand().IntN(1e9), m.Rand().IntN(1e9))
	return nil
}

type peek [2]int

func (p peek) Error() string { return fmt.Sprint([2]int(p)) }

func cupKind(name string, strategy savepoint.Strategy) savepoint.Kind[cup] {
	return savepoint.Kind[cup]{Name: name, Strategy: strategy, Events: savepoint.Events[cup]{"thrown": thrown{}}, Unrecorded: true}
}

func openCups(t *testing.T, path string, k savepoint.Kind[cup]) *savepoint.Store[cup] {
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return s
}

// throw returns what Check draws for a machine's next record, followed by what Apply draws.
func throw(t *testing.T, s *savepoint.Store[cup], id string) []int {
	var p peek
	_, err := s.Append(t.Context(), id, thrown{Peek: true})
	assert.ErrorAs(t, err, &p)
	_, err = s.Append(t.Context(), id, thrown{})
	assert.NoError(t, err)
	st, err := s.Load(t.Context(), id)
	assert.NoError(t, err)
	return append(p[:], st.Value.Rolls[len(st.Value.Rolls)-2:]...)
}

func TestFixSeed_SameOnEveryRun(t *testing.T) {
	play := func(k savepoint.Kind[cup], seed uint64) (games [8][]int) {
		s := openCups(t, savepoint.Memory, k)
		savepointtest.FixSeed(t, s.DB(), seed)
		var players sync.WaitGroup
		for i := range games {
			players.Go(func() {
				for range 5 {
					games[i] = append(games[i], throw(t, s, fmt.Sprint("game-", i))...)
				}
			})
		}
		players.Wait()
		return games
	}
	want := play(cupKind("cup", savepoint.Hybrid), 7)
	assert.Equal(t, []int{319574573, 398892896, 594295457, 591076475}, want[0][:4], "applications' tests depend on these numbers")
	for _, strategy := range []savepoint.Strategy{savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		assert.Equal(t, want, play(cupKind("cup", strategy), 7), strategy)
	}

	seen := map[int]bool{}
	for _, games := range [][8][]int{want, play(cupKind("cup", 0), 8), play(cupKind("mug", 0), 7)} {
		for _, rolls := range games {
			for _, n := range rolls {
				seen[n] = true
			}
		}
	}
	assert.Len(t, seen, 3*8*5*4, "each seed, kind, ID, record and method has its own numbers")
}

func TestFixSeed_DoesNotAffectReplay(t *testing.T) {
	path, k := filepath.Join(t.TempDir(), "game.db"), cupKind("cup", savepoint.EventSourced)
	s := openCups(t, path, k)
	savepointtest.FixSeed(t, s.DB(), 1)
	want := throw(t, s, "a")[2:]
	require.NoError(t, s.DB().Close())
	savepointtest.Replay(t, path, k)

	s = openCups(t, path, k)
	savepointtest.FixSeed(t, s.DB(), 2)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, want, st.Value.Rolls)
}

func TestFixSeed_EndsWithTheTest(t *testing.T) {
	s, other := openCups(t, savepoint.Memory, cupKind("cup", 0)), openCups(t, savepoint.Memory, cupKind("cup", 0))
	var fixed []int
	t.Run("fixed", func(t *testing.T) {
		savepointtest.FixSeed(t, s.DB(), 1)
		fixed = throw(t, s, "a")
		assert.NotEqual(t, fixed, throw(t, other, "a"))
	})
	require.NoError(t, s.Purge(t.Context(), "a"))
	assert.NotEqual(t, fixed, throw(t, s, "a"))
}

func TestExercise_SameDice(t *testing.T) {
	exercise := func(seeds ...uint64) (rolls []int) {
		savepointtest.Exercise(t, cupKind("cup", 0), func(_ context.Context, s *savepoint.Store[cup], id string) error {
			for _, seed := range seeds {
				savepointtest.FixSeed(t, s.DB(), seed)
			}
			rolls = throw(t, s, id)
			return nil
		})
		return rolls
	}
	assert.Equal(t, exercise(0), exercise())
	assert.Equal(t, exercise(5), exercise(5))
	assert.NotEqual(t, exercise(5), exercise())
}
