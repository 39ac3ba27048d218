package view_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/view"
)

// arena is large enough for a replica.
type arena struct {
	Terrain string
	Scores  []int
}

// scored adds points. Unlucky makes Apply nondeterministic.
type scored struct {
	Player, Points int
	Unlucky        bool
}

var luck atomic.Int64

func (e scored) Apply(a *arena, _ savepoint.Meta) error {
	a.Scores[e.Player] += e.Points
	if e.Unlucky {
		a.Scores[e.Player] += int(luck.Add(1))
	}
	return nil
}

// An arenaTest has one machine, "a", of 30 KB.
type arenaTest struct {
	*testing.T
	games *savepoint.Store[arena]
	log   *logBuffer
}

func newArena(t *testing.T, change func(*savepoint.Options, *savepoint.Kind[arena])) arenaTest {
	log := new(logBuffer)
	o := savepoint.Options{Logger: slog.New(slog.NewTextHandler(log, nil)), NoVerify: true}
	k := savepoint.Kind[arena]{Name: "arena", Events: savepoint.Events[arena]{"scored": scored{}},
		New: func() arena { return arena{Terrain: strings.Repeat("x", 30_000), Scores: make([]int, 4)} }}
	if change != nil {
		change(&o, &k)
	}
	db, err := savepoint.Open(savepoint.Memory, &o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	games, err := savepoint.Register(db, k)
	require.NoError(t, err)
	a := arenaTest{t, games, log}
	a.move(scored{})
	return a
}

func (a arenaTest) move(e scored) {
	a.Helper()
	_, err := a.games.Append(a.Context(), "a", e)
	require.NoError(a, err)
}

// ticks gives player 0 a point every 50 ms.
func (a arenaTest) ticks(n int) {
	a.Helper()
	for range n {
		a.move(scored{Points: 1})
		time.Sleep(50 * time.Millisecond)
	}
}

func (a arenaTest) scores() []int {
	a.Helper()
	st, err := a.games.Load(a.Context(), "a")
	require.NoError(a, err)
	return st.Value.Scores
}

// collect starts a watcher. The function that it returns reports what was yielded so far.
func collect[V any](a arenaTest, v *view.View[arena, V], viewer string) func() []savepoint.State[V] {
	var mu sync.Mutex
	var all []savepoint.State[V]
	go func() {
		for seen, err := range v.Watch(a.Context(), "a", viewer) {
			if mu.Lock(); err == nil {
				all = append(all, seen)
			}
			mu.Unlock()
		}
	}()
	synctest.Wait()
	return func() []savepoint.State[V] {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return all
	}
}

func last[V any](all []savepoint.State[V]) V { return all[len(all)-1].Value }

// copyCounter counts the copies of the state that its see method is given.
type copyCounter struct {
	mu     sync.Mutex
	copies map[*arena]bool
}

func (c *copyCounter) see(a *arena, _ string) []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.copies == nil {
		c.copies = map[*arena]bool{}
	}
	c.copies[a] = true
	return a.Scores
}

func (c *copyCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.copies)
}

// Fast moves do not copy the state, and a view that was yielded never changes although see returns
// a part of the state.
func TestReplica_FastMoves(t *testing.T) {
	for name, change := range map[string]func(*savepoint.Options, *savepoint.Kind[arena]){
		"default":     nil,
		"events only": func(o *savepoint.Options, _ *savepoint.Kind[arena]) { o.Strategy = savepoint.EventSourced },
		"erasable": func(o *savepoint.Options, k *savepoint.Kind[arena]) {
			o.KeyStore, k.Erasable = keystore.Dir(t.TempDir()), true
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, c := newArena(t, change), new(copyCounter)
				v := view.New(a.games, c.see)
				seen := []func() []savepoint.State[[]int]{collect(a, v, "ann"), collect(a, v, "bob")}
				a.ticks(300)
				for _, all := range seen {
					require.Len(t, all(), 301)
					for i, st := range all() {
						require.Equal(t, []int{i, 0, 0, 0}, st.Value)
						require.EqualValues(t, i+1, st.Seq)
					}
				}
				assert.Less(t, c.count(), 30)
				assert.NotContains(t, a.log.String(), "watched move")
			})
		})
	}
}

// A game that becomes slow returns to private copies.
func TestReplica_SlowMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, c := newArena(t, nil), new(copyCounter)
		collect(a, view.New(a.games, c.see), "ann")
		a.ticks(40)
		before := c.count()
		for range 10 {
			time.Sleep(10 * time.Second)
			a.ticks(1)
		}
		assert.Equal(t, before+10, c.count())
	})
}

// Watchers see what Load returns, whatever happens to the machine between fast moves.
func TestReplica_FollowsEveryChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, c, rng := newArena(t, nil), new(copyCounter), rand.New(rand.NewPCG(long.Seed(t), 1))
		seen := collect(a, view.New(a.games, c.see), "ann")
		for range 400 {
			var err error
			switch ctx := t.Context(); rng.IntN(30) {
			case 0:
				_, err = a.games.Save(ctx, "a", arena{Terrain: strings.Repeat("y", rng.IntN(40_000)), Scores: rng.Perm(4)})
			case 1:
				_, err = a.games.Snapshot(ctx, "a")
			case 2:
				a.move(scored{Points: 5})
				_, err = a.games.Update(ctx, "a", func(m *savepoint.Machine[arena]) error { return m.RevertTo(savepoint.BeforeLast()) })
			case 3: // An Update that is rolled back.
				_, refused := a.games.Update(ctx, "a", func(m *savepoint.Machine[arena]) error {
					return fmt.Errorf("no: %v", m.Append(scored{Points: 1000}))
				})
				require.Error(t, refused)
			default:
				for range 1 + rng.IntN(3) {
					a.games.Go(ctx, "a", scored{Player: rng.IntN(4), Points: rng.IntN(9)})
				}
			}
			require.NoError(t, err)
			require.Equal(t, a.scores(), last(seen()))
		}
		assert.Less(t, c.count(), 200)
		assert.NotContains(t, a.log.String(), "watched move")
	})
}

// A machine that is purged and played again up to a later seq does not continue the old replica.
func TestReplica_PurgedAndRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, release := newArena(t, nil), make(chan struct{})
		var latest atomic.Value
		go func() {
			for seen, err := range view.New(a.games, new(copyCounter).see).Watch(t.Context(), "a", "ann") {
				if latest.Store(seen.Value); err == nil && seen.Value[0] == 20 {
					<-release
				}
			}
		}()
		a.ticks(20)
		require.NoError(t, a.games.Purge(t.Context(), "a"))
		for range 30 {
			a.move(scored{Player: 1, Points: 1})
		}
		close(release)
		synctest.Wait()
		assert.Equal(t, []int{0, 30, 0, 0}, latest.Load())
	})
}

// A wrong replica is reported and corrected, even if no further move is made.
func TestReplica_Corrected(t *testing.T) {
	for _, cause := range []string{"see", "Apply"} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newArena(t, nil)
				seen := collect(a, view.New(a.games, func(g *arena, _ string) int {
					if cause == "see" && g.Scores[0] >= 25 {
						g.Scores[1]++
						return g.Scores[1] - 1
					}
					return g.Scores[1]
				}), "ann")
				a.ticks(30)
				a.move(scored{Player: 1, Unlucky: cause == "Apply"})
				require.NotEqual(t, a.scores()[1], last(seen()), "the test needs a wrong replica")
				time.Sleep(4 * time.Second)
				assert.Equal(t, a.scores()[1], last(seen()))
				a.ticks(30)
				assert.Equal(t, a.scores()[1], last(seen()))
				assert.Equal(t, 1, strings.Count(a.log.String(), "may have been shown a wrong state"))
				assert.Contains(t, a.log.String(), "Scores differs")
				assert.Equal(t, cause == "see", a.games.DB().Stats().Mutations.Function == "the see function of a view")
			})
		})
	}
}

// A view that cannot be copied keeps its state.
func TestReplica_ViewWithClosure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArena(t, nil)
		seen := collect(a, view.New(a.games, func(g *arena, _ string) func() int {
			return func() int { return g.Scores[0] }
		}), "ann")
		a.ticks(40)
		require.Len(t, seen(), 41)
		for i, st := range seen() {
			require.Equal(t, i, st.Value())
		}
		assert.Equal(t, 1, strings.Count(a.log.String(), "it contains a func() int"))
	})
}

// A see function may block and call the database. Its state stays as it was, and neither the game
// nor the other viewers wait for it.
func TestReplica_SlowSee(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArena(t, nil)
		v := view.New(a.games, func(g *arena, viewer string) int {
			if viewer == "slow" && g.Scores[0] == 20 {
				time.Sleep(time.Minute)
				assert.Equal(t, 40, a.scores()[0])
				assert.Equal(t, 20, g.Scores[0])
			}
			return g.Scores[0]
		})
		slow, fast := collect(a, v, "slow"), collect(a, v, "fast")
		a.ticks(40)
		assert.Equal(t, 40, last(fast()))
		assert.Equal(t, 19, last(slow()))
		time.Sleep(time.Minute)
		assert.Equal(t, 40, last(slow()))
	})
}
