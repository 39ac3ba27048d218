package operations_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/sparse"
	"github.com/liap-tui/savepoint/monitor"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A stoppable is a database whose hook Stopped sends to a channel.
type stoppable struct {
	*savepoint.DB
	games   *savepoint.Store[counter.State]
	stopped chan error
}

func openStoppable(t *testing.T, path string) stoppable {
	stopped := make(chan error, 1)
	db, err := savepoint.Open(path, &savepoint.Options{Hooks: []savepoint.Hooks{{Stopped: func(why error) { stopped <- why }}}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // It may report why writing has stopped.
	return stoppable{db, counter.Register(t, db), stopped}
}

func (s stoppable) move(t *testing.T) error {
	_, err := s.games.Append(t.Context(), "game", counter.Counted{})
	return err
}

// A failed read stops the engine, and no commit follows that would show it. A file that is truncated
// for a moment raises the same signal as a disk that fails.
func TestProbes_FailedRead(t *testing.T) {
	for _, reader := range []string{"load", "scan"} {
		t.Run(reader, func(t *testing.T) {
			path := dbtest.NewPath(t)
			s := openStoppable(t, path)
			require.NoError(t, errors.Join(s.move(t), s.Close()))

			s = openStoppable(t, path)
			content := dbfile.Killed(t, path)
			require.NoError(t, os.Truncate(path, int64(2*os.Getpagesize())))
			if reader == "load" {
				dbtest.AssertError(t, s.move(t), savepoint.ErrStopped)
				assert.ErrorIs(t, <-s.stopped, savepoint.ErrStopped, "the hook needs no probe")
			} else {
				dbtest.AssertError(t, dbtest.FirstError(s.games.Events(t.Context(), "game", savepoint.EventRange{})), savepoint.ErrStopped)
			}
			require.NoError(t, os.WriteFile(path, content, 0o600))

			assert.False(t, passes(monitor.LivenessHandler(s.DB)))
			assert.False(t, passes(monitor.ReadinessHandler(s.DB)))
			assert.ErrorContains(t, s.Stats().Stopped, "I/O error")
		})
	}
}

func TestProbes_StartOnFullDisk(t *testing.T) {
	for _, notices := range []string{"probe", "move"} {
		t.Run(notices, func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
				t.Skip("root only: mounting a small disk: ", err)
			}
			t.Cleanup(func() { assert.NoError(t, syscall.Unmount(dir, 0)) })
			original := dbtest.NewPath(t)
			s := openStoppable(t, original)
			for game := range 40 { // They need more space than the file's free pages.
				_, err := s.games.Append(t.Context(), fmt.Sprint(game), counter.Counted{Note: counter.LongNote})
				require.NoError(t, err)
			}
			path, filler := filepath.Join(dir, "games.db"), filepath.Join(dir, "filler")
			require.NoError(t, sparse.WriteFile(path, dbfile.Killed(t, original)))
			require.ErrorIs(t, os.WriteFile(filler, make([]byte, 8<<20), 0o600), syscall.ENOSPC)

			s = openStoppable(t, path)
			require.ErrorIs(t, s.OpenReport().ReadOnly, savepoint.ErrDiskFull)
			require.ErrorIs(t, s.move(t), savepoint.ErrDiskFull)
			assert.True(t, passes(monitor.LivenessHandler(s.DB)), "a restart would not help yet")

			require.NoError(t, os.Remove(filler))
			if notices == "move" {
				require.Error(t, s.move(t))
				assert.ErrorContains(t, <-s.stopped, "has space again")
			}
			assert.False(t, passes(monitor.LivenessHandler(s.DB)))
			require.NoError(t, s.Close())

			s = openStoppable(t, path)
			require.NoError(t, s.move(t))
			assert.EqualValues(t, 41, s.Stats().Machines)
		})
	}
}
