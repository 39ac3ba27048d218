//go:build slow

package read_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// reopeningLate returns version 2.0, which reopens the bouts of the player "late".
func reopeningLate() savepoint.Kind[bout] {
	return boutKind2(func(b *bout) {
		if b.Player == "late" {
			b.Stage = "open"
		}
	}, nil)
}

// With retention, the number of finished machines need not grow while the older version runs.
func TestReopened_AfterARollbackThatPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := releases(t, largeBouts, boutKind())
		require.False(t, asksForMigrate(start(reopeningLate()).DB()))

		s := start(boutKind())
		require.False(t, asksForMigrate(s.DB()))
		require.NoError(t, s.Purge(t.Context(), finishedBout(0)))
		dbtest.AppendAll(t, s, "after-rollback", boutBegun{Player: "late"}, boutStaged{"over"})
		assert.Contains(t, lobbyAfterTheCheck(t, start(reopeningLate())), "after-rollback")
	})
}

// reopeningWithDown returns version 2.0, which reopens the bouts of p7. A rollback ends them again.
func reopeningWithDown() savepoint.Kind[bout] {
	stage := func(stage string) func(*bout) {
		return func(b *bout) {
			if b.Player == "p7" {
				b.Stage = stage
			}
		}
	}
	return boutKind2(stage("open"), stage("over"))
}

func reopenedLobbyWithout(omitted string) []string {
	return slices.DeleteFunc(reopenedLobby(), func(id string) bool { return id == omitted })
}

func rollBackBouts(t *testing.T, s *savepoint.Store[bout], o savepoint.MigrateOptions) {
	t.Helper()
	o.To = savepoint.V(1, 0, 0)
	dbtest.Must(t)(s.Migrate(t.Context(), o))
}

// A rollback stores the bouts as finished again, after the check has passed.
func TestReopened_AfterARollback(t *testing.T) {
	for name, olderRuns := range map[string]bool{"canceled": false, "completed": true} {
		eachSize(t, name, func(t *testing.T, large int64) {
			start := releases(t, large, boutKind())
			s := start(reopeningWithDown())
			require.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, s))
			rollBackBouts(t, s, savepoint.MigrateOptions{})
			if olderRuns {
				require.Equal(t, openBoutIDs, lobbyOf(t, start(boutKind())))
			}
			assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, start(reopeningWithDown())))
		})
	}
}

func TestReopened_AfterAnInterruptedRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := releases(t, largeBouts, boutKind())(reopeningWithDown())
		require.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, s))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Workers: 1, Progress: func(int, int) { cancel() }})
		require.ErrorIs(t, err, context.Canceled)
		assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, s))
	})
}

// The check must not keep the older release from starting, nor change what it finds.
func TestReopened_NotWhileARollbackIsPending(t *testing.T) {
	shared := savepoint.Options{Shared: true}
	for name, run := range map[string]func(*testing.T, *boutStore) *savepoint.Store[bout]{
		"this server": func(t *testing.T, b *boutStore) *savepoint.Store[bout] {
			s := b.start(t, savepoint.Options{}, boutKind2(func(b *bout) { b.Stage = "open" }, func(*bout) {}))
			rollBackBouts(t, s, savepoint.MigrateOptions{})
			return s
		},
		"another server": func(t *testing.T, b *boutStore) *savepoint.Store[bout] {
			s := b.start(t, shared, reopeningWithDown())
			b.run(t, shared, reopeningWithDown(), func(s *savepoint.Store[bout]) { rollBackBouts(t, s, savepoint.MigrateOptions{}) })
			return s
		},
		"a command": func(t *testing.T, b *boutStore) *savepoint.Store[bout] {
			db := dbtest.Open(t, "", &savepoint.Options{Engine: b.connect(), NoVerify: true})
			bridge.Of(db).LeaveRollbacks()
			return dbtest.Succeeds[*savepoint.Store[bout]](t)(savepoint.Register(db, reopeningWithDown()))
		},
		"a reader after Restore": func(t *testing.T, b *boutStore) *savepoint.Store[bout] {
			b.run(t, noPasses, reopeningWithDown(), func(s *savepoint.Store[bout]) {
				dbtest.AppendAll(t, s, "open-1", boutMoved{})
				rollBackBouts(t, s, savepoint.MigrateOptions{Restore: true, TakeBack: true})
			})
			return b.start(t, savepoint.Options{}, reopeningWithDown())
		},
		"a reader after a Restore that took back no move": func(t *testing.T, b *boutStore) *savepoint.Store[bout] {
			b.run(t, noPasses, reopeningWithDown(), func(s *savepoint.Store[bout]) {
				rollBackBouts(t, s, savepoint.MigrateOptions{Restore: true})
			})
			return b.start(t, savepoint.Options{}, reopeningWithDown())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := agedBouts(t, boutKind())
				s := run(t, b)
				time.Sleep(3 * time.Minute)
				require.NoError(t, s.DB().Close())
				assert.Equal(t, openBoutIDs, lobbyOf(t, b.start(t, noPasses, boutKind())))
			})
		})
	}
}

// A server cancels a Restore for good with its first move.
func TestReopened_AfterACanceledRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := releases(t, largeBouts, boutKind())
		s := start(reopeningWithDown())
		dbtest.AppendAll(t, s, "open-1", boutMoved{})
		rollBackBouts(t, s, savepoint.MigrateOptions{Restore: true, TakeBack: true})
		s = start(reopeningWithDown())
		time.Sleep(time.Minute)
		dbtest.AppendAll(t, s, "open-1", boutMoved{})
		assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, s))
	})
}

func registerDuels(t *testing.T, s *savepoint.Store[bout], k savepoint.Kind[bout]) *savepoint.Store[bout] {
	t.Helper()
	k.Name = "duel"
	return dbtest.Succeeds[*savepoint.Store[bout]](t)(savepoint.Register(s.DB(), k))
}

// Register cancels the Restore of each kind, and Close repeats it. The records with which the second
// kind is reinstated are no moves of the first.
func TestReopened_NotWhileTwoKindsAreRestored(t *testing.T) {
	for name, runs := range map[string]time.Duration{"before the check": time.Second, "after the check": time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := agedBouts(t, boutKind())
				b.run(t, noPasses, boutKind(), func(s *savepoint.Store[bout]) {
					dbtest.AppendAll(t, registerDuels(t, s, boutKind()), "open-1", boutBegun{Player: "ann"})
				})
				b.run(t, noPasses, reopeningWithDown(), func(s *savepoint.Store[bout]) {
					for _, s := range []*savepoint.Store[bout]{s, registerDuels(t, s, reopeningWithDown())} {
						dbtest.AppendAll(t, s, "open-1", boutMoved{})
						rollBackBouts(t, s, savepoint.MigrateOptions{Restore: true, TakeBack: true})
					}
				})
				b.run(t, noPasses, reopeningWithDown(), func(s *savepoint.Store[bout]) { // It only reads.
					registerDuels(t, s, reopeningWithDown())
					time.Sleep(runs)
				})
				assert.Equal(t, openBoutIDs, lobbyOf(t, b.start(t, noPasses, boutKind())))
			})
		})
	}
}

// The check is still running, because one bout cannot be migrated.
func TestReopened_AfterAnInterruptedRollbackDuringTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		e := b.connect()
		s := openBouts(t, "", largeBouts, savepoint.Options{Engine: e, NoVerify: true}, reopeningWithDown())
		until := time.Now().Add(150 * time.Second)
		e.Inject(faulty.RejectSteps(func(_, _ int, s engine.Step) error {
			if strings.HasSuffix(s.Writes[0].Machine, finishedBout(70)) && time.Now().Before(until) {
				return engine.ErrTooLarge
			}
			return nil
		}))
		require.Equal(t, reopenedLobbyWithout(finishedBout(70)), lobbyAfterTheCheck(t, s))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Workers: 1, Progress: func(int, int) { cancel() }})
		require.ErrorIs(t, err, context.Canceled)
		time.Sleep(time.Hour)
		assert.Equal(t, reopenedLobby(), lobbyOf(t, s), "this process")
		require.NoError(t, s.DB().Close())
		assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, b.start(t, noPasses, reopeningWithDown())), "the next process")
	})
}

// A move would migrate such a bout too.
func TestReopened_AlthoughItsHistoryCannotBeMigrated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		b.run(t, noPasses, boutKind(), func(s *savepoint.Store[bout]) {
			for _, stage := range []string{"odd", "over"} {
				dbtest.AppendAll(t, s, finishedBout(70), boutStaged{stage})
				dbtest.Must(t)(s.Snapshot(t.Context(), finishedBout(70)))
			}
		})
		k := reopeningWithDown()
		up := k.Migrations[0].Up
		k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
			if d["Stage"] == "odd" {
				return nil, errors.New("unknown stage")
			}
			return up(d)
		}
		assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, b.start(t, noPasses, k)))
	})
}

func TestReopened_OneFailureHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		e := b.connect()
		s := openBouts(t, "", largeBouts, savepoint.Options{Engine: e, NoVerify: true}, reopeningWithDown())
		e.Inject(faulty.RejectSteps(func(_, _ int, s engine.Step) error {
			if strings.HasSuffix(s.Writes[0].Machine, finishedBout(70)) {
				return engine.ErrTooLarge
			}
			return nil
		}))
		assert.Equal(t, reopenedLobbyWithout(finishedBout(70)), lobbyAfterTheCheck(t, s))
		require.NoError(t, s.DB().Close())
		assert.Equal(t, reopenedLobby(), lobbyAfterTheCheck(t, b.start(t, noPasses, reopeningWithDown())))
	})
}

func TestReopened_EveryKind(t *testing.T) {
	for name, change := range map[string]func(*savepoint.Kind[bout]){
		"EventSourced": func(k *savepoint.Kind[bout]) { k.Strategy = savepoint.EventSourced },
		"Versioned":    func(k *savepoint.Kind[bout]) { k.Strategy = savepoint.Versioned },
		"Recorded":     func(k *savepoint.Kind[bout]) { k.Recorded, k.Unrecorded = true, false },
		"Legal": func(k *savepoint.Kind[bout]) {
			k.Legal = map[string][]string{"": {"open"}, "open": {"over", "late"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, next := boutKind(), reopeningWithDown()
				change(&old)
				change(&next)
				b := agedBouts(t, old)
				b.run(t, noPasses, old, func(s *savepoint.Store[bout]) {
					for i := range 10 { // Otherwise EventSourced has no state to migrate.
						dbtest.Must(t)(s.Snapshot(t.Context(), finishedBout(70+i)))
					}
					dbtest.Must(t)(s.Delete(t.Context(), finishedBout(70)))
				})
				s := b.start(t, savepoint.Options{}, next)
				assert.Equal(t, reopenedLobbyWithout(finishedBout(70)), lobbyAfterTheCheck(t, s))
			})
		})
	}
}
