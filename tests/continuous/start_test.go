//go:build slow

package continuous_test

import (
	"context"
	"io/fs"
	"log/slog"
	"path"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
)

// interruptedStart stores the start of a generation, but reports a failure once interrupt is set.
type interruptedStart struct {
	backup.Target
	interrupt atomic.Bool
}

func (s *interruptedStart) Put(ctx context.Context, name string, data []byte) error {
	err := s.Target.Put(ctx, name, data)
	if err == nil && path.Base(name) == "start" && s.interrupt.Swap(false) {
		return fs.ErrInvalid // It is not retried, so the writer begins another generation.
	}
	return err
}

// An interrupted start leaves two generations for one process. Its successor continues the real one.
func TestContinuous_AfterAnInterruptedStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &interruptedStart{Target: backup.Dir(filepath.Join(t.TempDir(), "backup"))}
		options := savepoint.Options{Backup: backup.Options{Target: target}, Logger: slog.New(slog.DiscardHandler)}
		file := filepath.Join(t.TempDir(), "games.db")
		var g games
		for _, interrupt := range []bool{false, true} { // A first full copy would prune the empty generation.
			target.interrupt.Store(interrupt)
			g = openGames(t, file, options)
			g.play(t, 10)
			g.stored(t)
			require.NoError(t, g.db.Close())
		}
		require.False(t, target.interrupt.Load())

		restored, _ := restore(t, target, backup.Moment{})
		g = openGames(t, restored, options)
		require.Eventually(t, func() bool { return !g.db.Stats().Continuous.Incomplete }, 30*time.Second, time.Millisecond)
		assert.Zero(t, g.db.Stats().Continuous.Copies, "the log continues without a full copy")
	})
}
