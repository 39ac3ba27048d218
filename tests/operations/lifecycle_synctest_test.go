package operations_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
	"github.com/liap-tui/savepoint/view"
)

// crowd writes to a few machines from several goroutines, which then have to wait for each other.
func crowd(t *testing.T, s *savepoint.Store[lobby.State], writes, size int) {
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			for i := range writes {
				_, err := s.Append(t.Context(), fmt.Sprint("crowd-", (w+i)%3), lobby.Left{Player: strings.Repeat(fmt.Sprint(w, i), size)})
				assert.NoError(t, err)
			}
		})
	}
	writers.Wait()
}

// skipTime runs timers, retention, a projection and a view while wait passes in a bubble.
func skipTime(t *testing.T, path string, o savepoint.Options, wait time.Duration) {
	long.SkipOnWindows(t, "vacuums")
	k := lobby.Expiring(wait)
	k.Retention.MaxAge, o.RetainEvery = wait/4, wait/8
	db, s := lobby.Open(t, path, o, k)
	defer db.Close()
	ctx, stop := context.WithCancel(t.Context())
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer stop()

	var projected, viewed atomic.Bool
	_, err := s.Append(ctx, "a", lobby.Entered{Player: "ann"})
	require.NoError(t, err)
	tasks.Go(func() { assert.ErrorIs(t, s.RunTimers(ctx), context.Canceled) })
	tasks.Go(func() {
		assert.ErrorIs(t, project.Run(ctx, db, "starts", func(_ context.Context, records []savepoint.AnyRecord) error {
			for _, r := range records {
				projected.CompareAndSwap(false, r.ID == "a" && r.Name == "begun")
			}
			return nil
		}, nil), context.Canceled)
	})
	tasks.Go(func() {
		for st := range view.New(s, func(l *lobby.State, _ string) bool { return l.Started }).Watch(ctx, "a", "ann") {
			viewed.CompareAndSwap(false, st.Value)
		}
	})
	crowd(t, s, 10, 1)

	time.Sleep(wait - time.Second)
	assert.False(t, projected.Load() || viewed.Load(), "the timer fired early")
	assert.Positive(t, db.Stats().Retention.Records)
	time.Sleep(time.Minute)
	assert.True(t, projected.Load())
	assert.True(t, viewed.Load())
	if path == savepoint.Memory {
		return
	}

	dir := t.TempDir()
	copies := []string{path, filepath.Join(dir, "backup.db")}
	_, err = db.BackupFile(ctx, copies[1])
	require.NoError(t, err)
	_, err = db.Vacuum(ctx)
	require.NoError(t, err)
	stop()
	tasks.Wait()
	require.NoError(t, db.Close())
	if o.Backup.Target != nil {
		copies = append(copies, filepath.Join(dir, "restored.db"))
		_, err = backup.Restore(t.Context(), o.Backup.Target, copies[2], backup.Moment{})
		require.NoError(t, err)
	}
	for _, path := range copies {
		db, s := lobby.Open(t, path, savepoint.Options{}, k)
		assert.Contains(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "playing"}), "a", path)
		require.NoError(t, db.Close())
	}
}

func TestSynctest_SkipsAWeek(t *testing.T) {
	t.Parallel()
	for name, path := range dbtest.Engines {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "memory" || long.Race())
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { skipTime(t, path(t), savepoint.Options{}, 7*24*time.Hour) })
		})
	}
}

func TestSynctest_ContinuousBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := savepoint.Options{Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
		skipTime(t, dbtest.Engines["file"](t), o, 6*time.Hour)
	})
}

// Bubbles and ordinary tests share the library's pools, so nothing in those may belong to a bubble.
func TestSynctest_ManyBubbles(t *testing.T) {
	t.Parallel()
	for name, where := range dbtest.FeedEngines {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "memory" || name == "journal" || long.Race())
			t.Parallel()
			for range 2 {
				synctest.Test(t, func(t *testing.T) {
					path, o := where(t)
					if o == nil {
						o = new(savepoint.Options)
					}
					skipTime(t, path, *o, time.Hour)
				})
				db, s := lobby.Open(t, savepoint.Memory, savepoint.Options{}, lobby.Kind(0))
				crowd(t, s, 10, 1)
				require.NoError(t, db.Close())
			}
		})
	}
}

// A position is stored while a commit sleeps.
func TestSynctest_SlowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := savepointtest.NewFaults(nil)
		db, s := lobby.Open(t, "slow", savepoint.Options{Engine: faults}, lobby.Kind(0))
		faults.Inject(savepointtest.Slow(time.Second))
		ack := s.Go(t.Context(), "a", lobby.Entered{Player: "ann"})
		synctest.Wait()
		require.NoError(t, db.SaveFeedPos(t.Context(), "reader", 0))
		require.NoError(t, ack.Err())
		require.NoError(t, db.Close())
	})
}

// The fake clock stands still while a goroutine waits for a sync.Mutex, so none may be held during
// a sleep. Checkpoints, backups and vacuums all pause during their work.
func TestSynctest_UnderLoad(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	t.Parallel()
	for _, journal := range []int64{0, 256 << 10} {
		synctest.Test(t, func(t *testing.T) {
			o := savepoint.Options{Journal: journal, BackupRate: 4 << 20, Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
			db, s := lobby.Open(t, dbtest.Engines["file"](t), o, lobby.Kind(0))
			var tasks sync.WaitGroup
			for range 2 {
				tasks.Go(func() {
					_, err := db.BackupFile(t.Context(), filepath.Join(t.TempDir(), "backup.db"))
					assert.NoError(t, err)
				})
				tasks.Go(func() {
					_, err := db.Vacuum(t.Context())
					assert.NoError(t, err)
				})
				tasks.Go(func() { assert.NoError(t, db.Pause(t.Context(), func() error { time.Sleep(time.Second); return nil })) })
				crowd(t, s, 60, 10_000)
			}
			tasks.Wait()
			require.NoError(t, db.Close())
		})
	}
}
