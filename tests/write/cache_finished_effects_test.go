//go:build slow

package write_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// failingWhile returns an engine that stores nothing while failing is set.
func failingWhile(e *memory.Engine, failing *atomic.Bool) engine.Engine {
	return faulty.WrapMemory(e, faulty.Fault{Commit: func(c faulty.Commit) error {
		if failing.Load() {
			return engine.ErrNothingStored
		}
		return c.Run()
	}})
}

// Nobody has read the Ack of the move, so only Flush or Close can report that it is lost.
func TestEnded_LostLastMoveIsReported(t *testing.T) {
	moves := map[string]savepoint.Event[lobby.State]{"ordinary": lobby.Entered{Player: "bob"}, "last": lobby.Begun{}}
	for name, move := range moves {
		for _, call := range []string{"Flush", "Close"} {
			t.Run(name+"/"+call, func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					var failing atomic.Bool
					o := savepoint.Options{Engine: failingWhile(memory.New(), &failing)}
					db, s := lobby.Open(t, "games", o, lobby.Expiring(time.Hour))
					defer db.Close()
					dbtest.AppendAll(t, s, "g", lobby.Entered{Player: "ann"})
					failing.Store(true)
					s.Go(ctx, "g", move)
					time.Sleep(time.Second)
					failing.Store(false)
					time.Sleep(15 * time.Second)
					if call == "Flush" {
						assert.ErrorIs(t, db.Flush(ctx), engine.ErrNothingStored)
					} else {
						assert.ErrorIs(t, db.Close(), engine.ErrNothingStored)
					}
				})
			})
		}
	}
}

// No limit of the cache is near, so raising one would not help.
func TestEnded_BrowsingOldGamesIsHealthy(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		const games = 120
		s := openFinishing(t, faulty.Commit.Run)
		for n := range games {
			dbtest.AppendAll(t, s, fmt.Sprint(n), lobby.Begun{})
		}
		for range 20 {
			time.Sleep(time.Minute)
			s.DB().Health()
		}
		for n := range games {
			dbtest.Load(t, s, fmt.Sprint(n))
			time.Sleep(200 * time.Millisecond)
		}
		assert.Empty(t, s.DB().Health().Reasons, "%+v", dbtest.CacheStats(s.DB()))
	})
}

// The stored head has a final phase, but the Phase function of this release puts the game in play.
func TestEnded_TimerAfterAChangedPhase(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var failing atomic.Bool
		stored := memory.New()
		k := lobby.Expiring(time.Minute)
		changed := false
		k.Phase = func(s *lobby.State) string { // Register would reject a change that it notices.
			if changed {
				return s.Phase()
			}
			return "playing"
		}
		db, s := lobby.Open(t, "games", savepoint.Options{Engine: faulty.WrapMemory(stored, faulty.KeepOpen())}, k)
		dbtest.AppendAll(t, s, "g", lobby.Entered{Player: "ann"})
		require.NoError(t, db.Close())

		o := savepoint.Options{Engine: failingWhile(stored, &failing), Cache: savepoint.CacheOptions{Off: true}}
		changed = true
		s = dbtest.OpenKind(t, "games", o, k)
		dbtest.StartTimers(t, s)
		time.Sleep(time.Second)
		require.Equal(t, "waiting", dbtest.Load(t, s, "g").Phase)
		failing.Store(true)
		_, err := s.Append(ctx, "g", lobby.Entered{Player: "bob"}) // This schedules the timer.
		require.Error(t, err)
		_, err = s.Append(ctx, "g", lobby.Begun{})
		require.Error(t, err)
		failing.Store(false)
		time.Sleep(10 * time.Minute)
		assert.True(t, dbtest.Load(t, s, "g").Value.Started, "its timer has fired")
	})
}

func TestEnded_LeavesAfterOtherUses(t *testing.T) {
	uses := map[string]func(ctx context.Context, s *savepoint.Store[lobby.State]) error{
		"Recover to a finished state": func(ctx context.Context, s *savepoint.Store[lobby.State]) error {
			_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2)})
			return err
		},
		"Recover of a healthy game": func(ctx context.Context, s *savepoint.Store[lobby.State]) error {
			_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{})
			return err
		},
		"Append": func(ctx context.Context, s *savepoint.Store[lobby.State]) error {
			_, err := s.Append(ctx, "g", lobby.Left{Player: "ann"})
			return err
		},
	}
	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s := openFinishing(t, faulty.Commit.Run)
				dbtest.AppendAll(t, s, "g", lobby.Entered{Player: "ann"}, lobby.Begun{}, lobby.Entered{Player: "bob"})
				time.Sleep(time.Minute)
				require.Zero(t, cachedMachines(s.DB()))
				require.NoError(t, use(ctx, s))
				time.Sleep(time.Minute)
				assert.Zero(t, cachedMachines(s.DB()))
			})
		})
	}
}

// A player leaves after the end, so the snapshot of the last move is not the latest state.
func TestEnded_SnapshotAtClose(t *testing.T) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("Shared=", shared), func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				o := savepoint.Options{Engine: faulty.NewMemory(faulty.KeepOpen()), Shared: shared}
				k := lobby.Expiring(time.Hour)
				db, s := lobby.Open(t, "games", o, k)
				dbtest.AppendAll(t, s, "g", lobby.Entered{Player: "ann"}, lobby.Begun{}, lobby.Left{Player: "ann"})
				time.Sleep(15 * time.Second)
				require.NoError(t, db.Close())

				var seqs []uint64
				for info, err := range dbtest.OpenKind(t, "games", o, k).Snapshots(ctx, "g", savepoint.SnapshotRange{}) {
					require.NoError(t, err)
					seqs = append(seqs, info.Seq)
				}
				assert.Contains(t, seqs, uint64(3))
			})
		})
	}
}
