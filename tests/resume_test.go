package savepoint_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// withAndWithoutResume runs a test in a bubble, for a kind that relies on the postponement of
// timers and for one that moves its own deadline.
func withAndWithoutResume(t *testing.T, fn func(t *testing.T, kind func(major uint16) savepoint.Kind[blitz])) {
	for _, resume := range []func(*blitz, time.Duration){nil, resumeBlitz} {
		t.Run(fmt.Sprint("Resume=", resume != nil), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fn(t, func(major uint16) savepoint.Kind[blitz] {
					k := blitzKind(major)
					k.Resume = resume
					return k
				})
			})
		})
	}
}

// losesAfterATurn checks that the timer of a game fires a full turn after it went back.
func losesAfterATurn(t *testing.T, s *savepoint.Store[blitz], id string, wentBack time.Time) {
	t.Helper()
	runTimersFor(t, s, 2*blitzTurn)
	assert.Equal(t, blitzTurn, current(t, s, id).Value.Lost.Sub(wentBack))
}

func TestGoingBack_LeavesTimeToMove(t *testing.T) {
	type store = *savepoint.Store[blitz]
	revert := func(p savepoint.Point) func(*testing.T, store) string {
		return func(t *testing.T, s store) string {
			require.NoError(t, back(t, s, "g", p))
			return "g"
		}
	}
	for route, goBack := range map[string]func(*testing.T, store) (id string){
		"undo":   revert(undo),
		"revert": revert(savepoint.AtSeq(1)),
		"recover": func(t *testing.T, s store) string {
			_, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
			require.NoError(t, err)
			return "g"
		},
		"fork": func(t *testing.T, s store) string {
			_, err := s.Fork(t.Context(), "g", savepoint.AtSeq(1), "fork")
			require.NoError(t, err)
			return "fork"
		},
	} {
		for _, last := range []savepoint.Event[blitz]{blitzMove{}, blitzLost{}} {
			t.Run(fmt.Sprintf("%s/%T", route, last), func(t *testing.T) {
				withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
					at := somewhere(t)
					var id string
					var wentBack time.Time
					use(t, at, kind(1), func(s store) {
						appendAll(t, s, "g", blitzMove{})
						time.Sleep(20 * time.Second)
						appendAll(t, s, "g", last)
						time.Sleep(15 * time.Second)
						id, wentBack = goBack(t, s), time.Now()
						runTimersFor(t, s, 5*time.Second)
						appendAll(t, s, id, blitzChat{}) // The old deadline must not come back with the next write,
						_, err := s.Compact(t.Context(), id, savepoint.Latest())
						require.NoError(t, err)
					})
					use(t, at, kind(2), func(s store) { // or after a compaction, a restart or a migration.
						_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
						require.NoError(t, err)
						losesAfterATurn(t, s, id, wentBack)
						assert.Equal(t, 1, current(t, s, id).Value.Moves)
					})
				})
			})
		}
	}
}

func TestGoingBack_Rollback(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
		at := somewhere(t)
		use(t, at, kind(1), func(s *savepoint.Store[blitz]) { appendAll(t, s, "g", blitzMove{}) })
		use(t, at, kind(2), func(s *savepoint.Store[blitz]) {
			time.Sleep(20 * time.Second)
			appendAll(t, s, "g", blitzMove{})
			time.Sleep(20 * time.Second)
			_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, TakeBack: true})
			require.NoError(t, err)
		})
		use(t, at, kind(1), func(s *savepoint.Store[blitz]) {
			assert.Equal(t, time.Now().UTC(), current(t, s, "g").Updated, "it is activity")
			losesAfterATurn(t, s, "g", time.Now())
		})
	})
}

func TestGoingBack_UndoAndRedo(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
		use(t, somewhere(t), kind(1), func(s *savepoint.Store[blitz]) {
			appendAll(t, s, "g", blitzMove{}, blitzMove{}, blitzMove{}, blitzMove{})
			for i, step := range []struct {
				to    savepoint.Point
				moves int
			}{{undo, 3}, {undo, 2}, {undo, 1}, {redo, 2}, {redo, 3}, {undo, 2}, {redo, 3}, {redo, 4}, {undo, 3}} {
				runTimersFor(t, s, blitzTurn-time.Second)
				if i == 0 { // The first deadline that comes back has passed, too.
					time.Sleep(2 * time.Second)
				}
				require.NoError(t, back(t, s, "g", step.to))
				require.Equal(t, step.moves, current(t, s, "g").Value.Moves, "step %d", i)
			}
			losesAfterATurn(t, s, "g", time.Now())
			rep, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
			require.NoError(t, err)
			assert.Zero(t, rep.Rebuilt, "a replay gives the same deadlines: %v", rep.Differences)
		})
	})
}

// Without Resume, a deadline that has not passed may be an absolute one, such as the end of an auction.
func TestGoingBack_KeepsAFutureDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		use(t, somewhere(t), blitzKind(1), func(s *savepoint.Store[blitz]) {
			began := time.Now()
			appendAll(t, s, "g", blitzMove{}, blitzMove{})
			time.Sleep(10 * time.Second)
			require.NoError(t, back(t, s, "g", undo))
			losesAfterATurn(t, s, "g", began)
		})
	})
}

func TestGoingBack_Exported(t *testing.T) {
	for _, compact := range []bool{false, true} {
		path, clock := filepath.Join(t.TempDir(), "games.db"), newClock()
		o := savepoint.Options{Now: clock.Now}
		useWith(t, fileAt(path), o, blitzKind(1), func(s *savepoint.Store[blitz]) {
			appendAll(t, s, "g", blitzMove{}, blitzMove{})
			clock.turn(time.Hour)
			require.NoError(t, back(t, s, "g", undo))
			if compact {
				_, err := s.Compact(t.Context(), "g", savepoint.Latest())
				require.NoError(t, err)
			}
		})
		path = reimport(t, path, blitzKind(1))
		synctest.Test(t, func(t *testing.T) {
			useWith(t, fileAt(path), o, blitzKind(1), func(s *savepoint.Store[blitz]) {
				for _, phase := range []string{"playing", "over"} {
					clock.turn(20 * time.Second)
					runTimersFor(t, s, time.Second)
					assert.Equal(t, phase, current(t, s, "g").Phase, "compacted: %t", compact)
				}
			})
		})
	}
}

func TestResume_Panics(t *testing.T) {
	k := blitzKind(1)
	k.Resume = func(g *blitz, _ time.Duration) { g.Moves = 99; panic("no clock") }
	use(t, somewhere(t), k, func(s *savepoint.Store[blitz]) {
		appendAll(t, s, "g", blitzMove{}, blitzMove{})
		assert.ErrorContains(t, back(t, s, "g", undo), "panic in Resume: no clock")
		assert.Equal(t, 2, current(t, s, "g").Value.Moves)
	})
}
