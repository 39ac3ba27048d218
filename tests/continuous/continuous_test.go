package continuous_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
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

// TestContinuous_BadTarget uses a target that randomly fails, panics, exits its goroutine, and
// truncates what it stores or returns. Writes continue, and the backup is complete once the target
// has recovered.
func TestContinuous_BadTarget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		seed := long.Seed(t)
		target := &fakestore.Memory{}
		faults := func(r *rand.Rand) func(int, string, string, []byte) ([]byte, error) {
			return func(_ int, what, _ string, b []byte) ([]byte, error) {
				target.Lock()
				n := r.IntN(12)
				target.Unlock()
				switch n {
				case 0:
					return nil, fakestore.ErrTransient
				case 1:
					panic("in the target")
				case 2:
					runtime.Goexit()
				case 3:
					if what == "put" {
						return b[:len(b)/2], fakestore.ErrTransient
					}
					return b[:len(b)/2], nil
				}
				return b, nil
			}
		}
		path := filepath.Join(t.TempDir(), "games.db")
		for n := range uint64(3) {
			target.SetFault(faults(rand.New(rand.NewPCG(seed, n))))
			g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target, Every: 20 * time.Millisecond}})
			for range 10 {
				g.play(t, 10)
				time.Sleep(5 * time.Millisecond)
			}
			target.SetFault(nil)
			g.stored(t)
			want := g.contents(t)
			restored, r := restore(t, target, backup.Moment{})
			assert.Equal(t, want, contents(t, restored), "%+v", r)
			require.NoError(t, g.db.Close())
		}
		found, err := backup.Check(t.Context(), target)
		require.NoError(t, err)
		assert.Empty(t, found.Problems)
	})
}

// TestContinuous_Away uses a target that does not respond. Writes and Close do not wait for it,
// memory use is bounded, and Health reports the outage. When the target is reachable again, a new
// full copy completes the backup; the dropped changes leave a gap.
func TestContinuous_Away(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		path := filepath.Join(t.TempDir(), "games.db")
		g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target, Memory: 64 << 10}})
		g.play(t, 10)
		g.stored(t)
		unreachable := make(chan struct{})
		target.SetFault(func(int, string, string, []byte) ([]byte, error) { <-unreachable; return nil, fakestore.ErrTransient })
		last := g.play(t, 1000)
		for g.db.Stats().Continuous.Dropped == 0 {
			last = g.play(t, 100)
		}
		tick()
		s := g.db.Stats().Continuous
		assert.LessOrEqual(t, s.Waiting, int64(64<<10))
		assert.True(t, s.Incomplete)
		assert.Positive(t, s.Behind)
		last = g.play(t, 10)
		target.SetFault(nil)
		close(unreachable)
		g.stored(t)
		restored, r := restore(t, target, backup.Moment{})
		assert.Equal(t, g.contents(t), contents(t, restored))
		assert.Equal(t, last.Pos, r.Moment.Pos)
		all, err := backup.List(t.Context(), target)
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.NotEmpty(t, all[0].Gaps)
		gap := all[0].Gaps[0].After
		_, err = backup.Restore(t.Context(), target, filepath.Join(t.TempDir(), "restored.db"), backup.Moment{Pos: gap.Pos + 1})
		var moment *backup.MomentError
		require.ErrorAs(t, err, &moment)
		require.NotNil(t, moment.Nearest)
		assert.Equal(t, gap.Pos, moment.Nearest.Pos)
		_, r = restore(t, target, *moment.Nearest)
		assert.Equal(t, gap.Pos, r.Moment.Pos)

		blocked := make(chan struct{})
		defer close(blocked)
		target.SetFault(func(int, string, string, []byte) ([]byte, error) { <-blocked; return nil, fakestore.ErrTransient })
		g.play(t, 10)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = g.db.Shutdown(ctx)
		assert.True(t, err == nil || errors.Is(err, context.DeadlineExceeded), "%v", err)
	})
}

// TestContinuous_Other checks that the backup of another database is left unchanged.
func TestContinuous_Other(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		first := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target}})
		first.play(t, 10)
		first.stored(t)
		require.NoError(t, first.db.Close())
		before := target.Copied().Objects
		second := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target}})
		second.play(t, 10)
		require.Eventually(t, func() bool { return second.db.Stats().Continuous.Error != "" }, 10*time.Second, time.Millisecond)
		assert.Contains(t, second.db.Stats().Continuous.Error, "another database")
		err := second.db.Close()
		require.ErrorIs(t, err, backup.ErrBehind)
		require.ErrorIs(t, err, backup.ErrOther)
		assert.Equal(t, before, target.Copied().Objects)
	})
}

// TestContinuous_HalfCopy simulates a process that was killed while storing the only full copy. The
// next process makes a new one immediately.
func TestContinuous_HalfCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Memory{}
		path := filepath.Join(t.TempDir(), "games.db")
		for range 2 {
			g := openGames(t, path, savepoint.Options{Backup: backup.Options{Target: target}})
			g.play(t, 10)
			g.stored(t)
			restored, _ := restore(t, target, backup.Moment{})
			assert.Equal(t, g.contents(t), contents(t, restored))
			require.NoError(t, g.db.Close())
			target.Lock() // Close does not wait for a target call that it has canceled
			for name, b := range target.Objects {
				if strings.Contains(name, "/copies/") {
					target.Objects[name] = b[:len(b)/2]
				}
			}
			target.Unlock()
		}
	})
}
