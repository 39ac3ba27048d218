package continuous_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestClose_ShortRuns checks that everything can be restored after a successful Close, however
// short the run was and whichever requests failed once.
func TestClose_ShortRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for journal := range 2 {
			target, path := &fakestore.Memory{}, filepath.Join(t.TempDir(), "games.db")
			for run := range 5 {
				g := openGames(t, path, savepoint.Options{Journal: int64(-journal), Backup: backup.Options{Target: target}})
				g.play(t, 3)
				want := g.contents(t)
				target.SetFault(func(n int, _, _ string, b []byte) ([]byte, error) {
					if n%(run+2) == 0 {
						return nil, fakestore.ErrTransient
					}
					return b, nil
				})
				require.NoError(t, g.db.Close())
				target.SetFault(nil)
				restored, _ := restore(t, target, backup.Moment{})
				require.Equal(t, want, contents(t, restored), "run %d", run)
				if target.Count("busy/") > 0 { // Close interrupted the retries of a manifest.
					time.Sleep(11 * time.Minute)
					_, err := backup.Prune(t.Context(), target, 10, time.Hour)
					require.NoError(t, err)
				}
				assert.Zero(t, target.Count("busy/"))
			}
		}
	})
}

// TestContinuous_Refused uses a store that rejects a fraction of all requests, as S3 does under
// load. Full copies, Close, Restore, Prune and Check must still succeed.
func TestContinuous_Refused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target, rng := &fakestore.Memory{}, rand.New(rand.NewPCG(long.Seed(t), 0))
		target.SetFault(func(_ int, _, _ string, b []byte) ([]byte, error) {
			target.Lock()
			defer target.Unlock()
			if rng.IntN(10) == 0 {
				return nil, fakestore.ErrTransient
			}
			return b, nil
		})
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target, Every: 20 * time.Millisecond, Keep: 1, KeepFor: time.Nanosecond}})
		for n := range int64(4) {
			g.play(t, 10)
			require.Eventually(t, func() bool { return g.db.Stats().Continuous.Copies > n }, 30*time.Second, time.Millisecond)
		}
		assert.Zero(t, g.db.Stats().Continuous.FailedCopies)
		want := g.contents(t)
		require.NoError(t, g.db.Close())
		_, err := backup.Prune(t.Context(), target, 1, 0)
		require.NoError(t, err)
		found, err := backup.Check(t.Context(), target)
		require.NoError(t, err)
		assert.Empty(t, found.Problems)
		restored := filepath.Join(t.TempDir(), "restored.db")
		_, err = backup.Restore(t.Context(), target, restored, backup.Moment{})
		require.NoError(t, err)
		assert.Equal(t, want, contents(t, restored))
	})
}

// TestContinuous_NoDirectory checks that a missing directory does not prevent a server from
// starting. Health immediately reports how to fix it, and so does Close.
func TestContinuous_NoDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		mnt := filepath.Join(dir, "mnt")
		o := savepoint.Options{Backup: backup.Options{Target: backup.Dir(filepath.Join(mnt, "games.db"))}}
		g := openGames(t, filepath.Join(dir, "games.db"), o)
		g.play(t, 3)
		require.Eventually(t, func() bool { return strings.Contains(fmt.Sprint(g.db.Health().Reasons), mnt) }, time.Minute, time.Millisecond)
		err := g.db.Close()
		require.ErrorIs(t, err, backup.ErrBehind)
		assert.ErrorContains(t, err, mnt)

		g = openGames(t, filepath.Join(dir, "games.db"), o)
		require.NoError(t, os.Mkdir(mnt, 0o700))
		require.NoError(t, g.db.Close(), "it was mounted meanwhile")
		restored, _ := restore(t, backup.Dir(filepath.Join(mnt, "games.db")), backup.Moment{})
		assert.Len(t, contents(t, restored), 3)
	})
}

// TestClose_InterruptsCleanup closes the database during the cleanup after a full copy, which must
// not log a warning.
func TestClose_InterruptsCleanup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, call := range []string{"delete", "list"} {
			target, log := &fakestore.Memory{}, &syncBuffer{}
			reached, closed := make(chan struct{}), make(chan struct{})
			var once atomic.Bool
			target.SetFault(func(_ int, what, name string, b []byte) ([]byte, error) {
				if what == call && strings.HasPrefix(name, "busy/") && target.Count("chunks/") > 0 && once.CompareAndSwap(false, true) {
					close(reached)
					<-closed
				}
				return b, nil
			})
			logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target}, Logger: logger})
			<-reached
			require.NoError(t, g.db.Close())
			close(closed)
			assert.Empty(t, log.String())
			assert.Zero(t, target.Count("busy/"))
		}
	})
}
