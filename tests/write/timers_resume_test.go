package write_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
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

// losesAt checks when the timer of a game fires.
func losesAt(t *testing.T, s *savepoint.Store[blitz], id string, want time.Time) {
	t.Helper()
	dbtest.RunTimersFor(t, s, 2*blitzTurn)
	assert.Equal(t, want.UTC(), dbtest.Load(t, s, id).Value.Lost)
}

func TestGoingBack_LeavesTimeToMove(t *testing.T) {
	type store = *savepoint.Store[blitz]
	revert := func(p savepoint.Point) func(*testing.T, store) string {
		return func(t *testing.T, s store) string {
			require.NoError(t, dbtest.Revert(t, s, "g", p))
			return "g"
		}
	}
	for route, goBack := range map[string]func(*testing.T, store) (id string){
		"undo":   revert(dbtest.Undo),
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
					at := dbtest.Somewhere(t)
					var id string
					var deadline time.Time
					dbtest.Use(t, at, kind(1), func(s store) {
						dbtest.AppendAll(t, s, "g", blitzMove{})
						left := blitzTurn
						if time.Sleep(20 * time.Second); last == (blitzLost{}) {
							time.Sleep(10 * time.Second)
						} else if kind(1).Resume != nil {
							left = 10 * time.Second
						}
						dbtest.AppendAll(t, s, "g", last)
						time.Sleep(15 * time.Second)
						id, deadline = goBack(t, s), time.Now().Add(left)
						dbtest.RunTimersFor(t, s, 5*time.Second)
						dbtest.AppendAll(t, s, id, blitzChat{}) // The old deadline must not come back with the next write,
						_, err := s.Compact(t.Context(), id, savepoint.Latest())
						require.NoError(t, err)
					})
					dbtest.Use(t, at, kind(2), func(s store) { // or after a compaction, a restart or a migration.
						_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
						require.NoError(t, err)
						losesAt(t, s, id, deadline)
						assert.Equal(t, 1, dbtest.Load(t, s, id).Value.Moves)
					})
				})
			})
		}
	}
}

func TestGoingBack_Rollback(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
		at := dbtest.Somewhere(t)
		dbtest.Use(t, at, kind(1), func(s *savepoint.Store[blitz]) { dbtest.AppendAll(t, s, "g", blitzMove{}) })
		dbtest.Use(t, at, kind(2), func(s *savepoint.Store[blitz]) {
			time.Sleep(20 * time.Second)
			dbtest.AppendAll(t, s, "g", blitzMove{})
			time.Sleep(20 * time.Second)
			_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, TakeBack: true})
			require.NoError(t, err)
		})
		dbtest.Use(t, at, kind(1), func(s *savepoint.Store[blitz]) {
			assert.Equal(t, time.Now().UTC(), dbtest.Load(t, s, "g").Updated, "it is activity")
			losesAt(t, s, "g", time.Now().Add(blitzTurn))
		})
	})
}

func TestGoingBack_UndoAndRedo(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
		dbtest.Use(t, dbtest.Somewhere(t), kind(1), func(s *savepoint.Store[blitz]) {
			const think = 20 * time.Second
			for range 4 {
				dbtest.AppendAll(t, s, "g", blitzMove{})
				dbtest.RunTimersFor(t, s, think)
			}
			for i, step := range []struct {
				to    savepoint.Point
				moves int
			}{{dbtest.Undo, 3}, {dbtest.Undo, 2}, {dbtest.Undo, 1}, {dbtest.Redo, 2}, {dbtest.Redo, 3}, {dbtest.Undo, 2}, {dbtest.Redo, 3}, {dbtest.Redo, 4}, {dbtest.Undo, 3}} {
				require.NoError(t, dbtest.Revert(t, s, "g", step.to))
				require.Equal(t, step.moves, dbtest.Load(t, s, "g").Value.Moves, "step %d", i)
				dbtest.RunTimersFor(t, s, 2*time.Second)
				require.Equal(t, "playing", dbtest.Load(t, s, "g").Phase, "step %d", i)
			}
			left := blitzTurn
			if kind(1).Resume != nil {
				left -= think
			}
			losesAt(t, s, "g", time.Now().Add(left-2*time.Second))
			rep, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
			require.NoError(t, err)
			assert.Zero(t, rep.Rebuilt, "a replay gives the same deadlines: %v", rep.Differences)
		})
	})
}

// Without Resume, a deadline that has not passed may be an absolute one, such as the end of an
// auction.
func TestGoingBack_KeepsAFutureDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dbtest.Use(t, dbtest.Somewhere(t), blitzKind(1), func(s *savepoint.Store[blitz]) {
			began := time.Now()
			dbtest.AppendAll(t, s, "g", blitzMove{}, blitzMove{})
			time.Sleep(10 * time.Second)
			require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
			losesAt(t, s, "g", began.Add(blitzTurn))
		})
	})
}

func TestGoingBack_Exported(t *testing.T) {
	for _, compact := range []bool{false, true} {
		path, clock := filepath.Join(t.TempDir(), "games.db"), dbtest.NewClock()
		o := savepoint.Options{Now: clock.Now}
		dbtest.UseWith(t, dbtest.FileAt(path), o, blitzKind(1), func(s *savepoint.Store[blitz]) {
			dbtest.AppendAll(t, s, "g", blitzMove{}, blitzMove{})
			clock.Turn(time.Hour)
			require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
			if compact {
				_, err := s.Compact(t.Context(), "g", savepoint.Latest())
				require.NoError(t, err)
			}
		})
		path = dbtest.Reimport(t, path, blitzKind(1))
		synctest.Test(t, func(t *testing.T) {
			dbtest.UseWith(t, dbtest.FileAt(path), o, blitzKind(1), func(s *savepoint.Store[blitz]) {
				for _, phase := range []string{"playing", "over"} {
					clock.Turn(20 * time.Second)
					dbtest.RunTimersFor(t, s, time.Second)
					assert.Equal(t, phase, dbtest.Load(t, s, "g").Phase, "compacted: %t", compact)
				}
			})
		})
	}
}

func TestResume_Panics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := blitzKind(1)
		k.Resume = func(g *blitz, _ time.Duration) { g.Moves = 99; panic("no clock") }
		dbtest.Use(t, dbtest.Somewhere(t), k, func(s *savepoint.Store[blitz]) {
			dbtest.AppendAll(t, s, "g", blitzMove{}, blitzMove{})
			time.Sleep(20 * time.Millisecond) // Resume is not called without a pause.
			assert.ErrorContains(t, dbtest.Revert(t, s, "g", dbtest.Undo), "panic in Resume: no clock")
			assert.Equal(t, 2, dbtest.Load(t, s, "g").Value.Moves)
		})
	})
}

// Going back to the state before a chat message, or forking the current one, gains no time beyond
// the pause itself.
func TestResume_GainsNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := blitzKind(1)
		k.Resume = resumeBlitz
		dbtest.Use(t, dbtest.Somewhere(t), k, func(s *savepoint.Store[blitz]) {
			deadline := time.Now().Add(blitzTurn).UTC()
			dbtest.AppendAll(t, s, "g", blitzMove{})
			for range 3 {
				time.Sleep(5 * time.Second)
				dbtest.AppendAll(t, s, "g", blitzChat{})
				require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo))
			}
			_, err := s.Mark(t.Context(), "g", 1, nil)
			require.NoError(t, err)
			time.Sleep(5 * time.Second)
			for _, p := range []savepoint.Point{savepoint.Latest(), savepoint.AtSeq(7)} {
				_, err = s.Fork(t.Context(), "g", p, p.String())
				require.NoError(t, err)
				assert.Equal(t, deadline, dbtest.Load(t, s, p.String()).Value.Deadline)
			}
			assert.Equal(t, deadline, dbtest.Load(t, s, "g").Value.Deadline)
		})
	})
}

// The second undo returns to a record of the same Update, whose deadline has already been moved.
func TestResume_TwiceInOneUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := blitzKind(1)
		k.Resume = resumeBlitz
		dbtest.Use(t, dbtest.Somewhere(t), k, func(s *savepoint.Store[blitz]) {
			dbtest.AppendAll(t, s, "g", blitzMove{}, blitzMove{})
			time.Sleep(time.Second)
			_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[blitz]) error {
				return errors.Join(m.RevertTo(dbtest.Undo), m.Append(blitzMove{}), m.RevertTo(dbtest.Undo))
			})
			require.NoError(t, err)
			assert.Zero(t, dbtest.Rebuild(t, s, "g"))
			losesAt(t, s, "g", time.Now().Add(blitzTurn))
		})
	})
}

// fatalMove is blitzMove before its correction.
type fatalMove struct{}

func (fatalMove) Apply(g *blitz, m savepoint.Meta) error { g.Lost = m.Time; return nil }

func TestRebuild_ReopensAGame(t *testing.T) {
	for _, k := range []savepoint.Kind[blitz]{blitzKind(1), idleKind(1, savepoint.Hybrid)} {
		synctest.Test(t, func(t *testing.T) {
			at, faulty := dbtest.Somewhere(t), blitzKind(1)
			faulty.Events["move"] = fatalMove{}
			dbtest.Use(t, at, faulty, func(s *savepoint.Store[blitz]) {
				dbtest.AppendAll(t, s, "g", fatalMove{})
				_, err := s.Snapshot(t.Context(), "g")
				require.NoError(t, err)
			})
			time.Sleep(2 * time.Hour)
			dbtest.Use(t, at, k, func(s *savepoint.Store[blitz]) {
				dbtest.Rebuild(t, s, "g")
				dbtest.RunTimersFor(t, s, blitzTurn-time.Second)
				assert.Equal(t, "playing", dbtest.Load(t, s, "g").Phase)
				dbtest.RunTimersFor(t, s, time.Hour)
				assert.Equal(t, "over", dbtest.Load(t, s, "g").Phase)
			})
		})
	}
}

// Under SnapshotOnly a rollback reads no records, but it must count the ones from an earlier
// strategy.
func TestRollback_CountsMovesFromBeforeSnapshotOnly(t *testing.T) {
	at, k := dbtest.Somewhere(t), blitzKind(2)
	dbtest.Use(t, at, blitzKind(1), func(s *savepoint.Store[blitz]) { dbtest.AppendAll(t, s, "g", blitzMove{}) })
	dbtest.Use(t, at, k, func(s *savepoint.Store[blitz]) { dbtest.AppendAll(t, s, "g", blitzMove{}, blitzMove{}) })
	k.Strategy = savepoint.SnapshotOnly
	dbtest.Use(t, at, k, func(s *savepoint.Store[blitz]) {
		rep, _ := s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true})
		require.NotNil(t, rep)
		var loss *savepoint.LossError
		require.ErrorAs(t, errors.Join(rep.Failed...), &loss)
		assert.EqualValues(t, 2, loss.Records)
		assert.Equal(t, 3, dbtest.Load(t, s, "g").Value.Moves)
	})
}
