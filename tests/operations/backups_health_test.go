//go:build slow

package operations_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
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
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
)

// A watchedServer is a database with a continuous backup, whose health a test follows.
type watchedServer struct {
	*savepoint.DB
	t     *testing.T
	rooms *savepoint.Store[savepoint.Doc]
	log   *bytes.Buffer // complete after Close
}

func startWatched(t *testing.T, path string, o backup.Options) watchedServer {
	t.Helper()
	s := watchedServer{t: t, log: new(bytes.Buffer)}
	var err error
	s.DB, err = savepoint.Open(path, &savepoint.Options{Backup: o, Logger: slog.New(slog.NewTextHandler(s.log, nil)), Health: report.HealthLimits{DiskFree: -1}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Close() })
	s.rooms, err = savepoint.Register(s.DB, document.Kind("room"))
	require.NoError(t, err)
	return s
}

// restoreWatched starts a server on a new disk, with the latest state of the backup.
func restoreWatched(t *testing.T, target backup.Target) watchedServer {
	t.Helper()
	path := filepath.Join(t.TempDir(), "games.db")
	_, err := backup.Restore(t.Context(), target, path, backup.Moment{})
	require.NoError(t, err)
	return startWatched(t, path, backup.Options{Target: target})
}

func (s watchedServer) move() {
	s.t.Helper()
	_, err := s.rooms.Append(s.t.Context(), "a", document.Transition{Action: "deal"})
	require.NoError(s.t, err)
}

// verdict returns the status and the names of its reasons.
func (s watchedServer) verdict() string {
	h := s.Health()
	text := h.Status.String()
	for _, r := range h.Reasons {
		text += " " + r.What
	}
	return text
}

// A watchedTarget counts the requests by which servers notice each other, and can delay chunks.
type watchedTarget struct {
	backup.Target
	gets, puts atomic.Int64
	slow       atomic.Bool
}

func (w *watchedTarget) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == "writer" {
		w.gets.Add(1)
	}
	return w.Target.Get(ctx, name)
}

func (w *watchedTarget) Put(ctx context.Context, name string, data []byte) error {
	if name == "writer" {
		w.puts.Add(1)
	}
	for strings.HasPrefix(name, "chunks/") && w.slow.Load() && ctx.Err() == nil {
		time.Sleep(time.Second)
	}
	return w.Target.Put(ctx, name, data)
}

// With a Target, a server that has lost its disk starts, is never healthy, and logs a command that works.
func TestBackupHealth_LostDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := filepath.Join(t.TempDir(), "my games.db")
		o, path := backup.Options{Target: backup.Dir(from)}, filepath.Join(t.TempDir(), "my games.db")
		lost := startWatched(t, path, o)
		lost.move()
		require.NoError(t, lost.Close())
		require.NoError(t, os.Remove(path))

		for range 2 { // A restart with the new file changes nothing.
			next := startWatched(t, path, o)
			assert.NotEqual(t, report.Good, next.Health().Status)
			for _, wait := range []time.Duration{time.Millisecond, 5 * time.Minute} {
				time.Sleep(wait)
				assert.Equal(t, "failing backup_other_database", next.verdict())
			}
			advice := "stop the server, move " + path + " aside, and run `savepoint restore '" + path + "' -from '" + from + "'`"
			assert.Contains(t, next.Health().String(), advice)
			require.ErrorIs(t, next.Close(), backup.ErrOther)
			assert.Regexp(t, "level=ERROR.*savepoint restore", next.log.String())
			assert.Equal(t, 1, strings.Count(next.log.String(), "level=ERROR"))
			assert.NotRegexp(t, "(?i)remove|delete", next.log.String())
		}

		require.NoError(t, os.Rename(path, path+".aside"))
		require.Zero(t, cli.Run(t.Context(), []string{"restore", path, "-from", from}, nil, io.Discard, io.Discard))
		back := startWatched(t, path, o)
		_, err := back.rooms.Load(t.Context(), "a")
		require.NoError(t, err)
		time.Sleep(time.Second)
		assert.Equal(t, "good", back.verdict())
	})
}

func TestBackupHealth_NoFullCopyYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &watchedTarget{Target: backup.Dir(t.TempDir())}
		target.slow.Store(true)
		s := startWatched(t, filepath.Join(t.TempDir(), "games.db"), backup.Options{Target: target})
		s.move()
		time.Sleep(3 * time.Second)
		_, err := backup.Restore(t.Context(), target, filepath.Join(t.TempDir(), "games.db"), backup.Moment{})
		require.Error(t, err)
		assert.Equal(t, "degraded backup_incomplete", s.verdict())
		target.slow.Store(false)
		time.Sleep(3 * time.Second)
		assert.Equal(t, "good", s.verdict())
	})
}

func TestBackupHealth_LongestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startWatched(t, filepath.Join(t.TempDir(), "games.db"), backup.Options{Directory: t.TempDir(), Delay: 30 * time.Second})
		time.Sleep(35 * time.Second)
		for range 30 {
			s.move()
			time.Sleep(4 * time.Second)
			require.Equal(t, "good", s.verdict())
		}
	})
}

func TestBackupHealth_TwoServers(t *testing.T) {
	for name, c := range map[string]struct {
		alone, noticed time.Duration
		plays          bool
	}{
		"started together": {time.Second, 25 * time.Second, false},
		"in step":          {10 * time.Second, 25 * time.Second, true},
		"later, playing":   {3 * time.Hour, 25 * time.Second, true},
		"later, idle":      {3*time.Hour + 3*time.Second, 75 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "started together" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				target := backup.Dir(t.TempDir())
				first := startWatched(t, filepath.Join(t.TempDir(), "games.db"), backup.Options{Target: target})
				first.move()
				time.Sleep(c.alone)
				require.Equal(t, "good", first.verdict())
				second := restoreWatched(t, target)
				for began := time.Now(); time.Since(began) < 4*time.Minute; time.Sleep(5 * time.Second) {
					if c.plays {
						first.move()
					}
					if time.Since(began) >= c.noticed {
						require.Equal(t, "degraded backup_other_server", first.verdict())
						require.Equal(t, "degraded backup_other_server", second.verdict())
					}
				}
				require.NoError(t, second.Close())
				time.Sleep(time.Minute)
				assert.Equal(t, "good", first.verdict())
				require.NoError(t, first.Close())
				for _, s := range []watchedServer{first, second} {
					assert.Equal(t, 1, strings.Count(s.log.String(), "a copy of this database stores its changes"))
				}
			})
		})
	}
}

// A server does not mistake its own previous run for another server, and checks once a minute when
// idle.
func TestBackupHealth_Alone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target, path := &watchedTarget{Target: backup.Dir(t.TempDir())}, filepath.Join(t.TempDir(), "games.db")
		for range 2 {
			s := startWatched(t, path, backup.Options{Target: target})
			s.move()
			time.Sleep(time.Hour)
			require.NoError(t, s.Close())
			assert.NotContains(t, s.log.String(), "level=WARN")
			assert.EqualValues(t, 1, target.puts.Swap(0))
			assert.InDelta(t, 70, target.gets.Swap(0), 2)
		}
	})
}

// If the store is unreachable at startup, the lease is uncertain from the start. The holder of a
// lease does not look for other servers.
func TestBackupHealth_Lease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, path := t.TempDir(), filepath.Join(t.TempDir(), "games.db")
		o := backup.Options{URL: "file:///" + strings.TrimPrefix(filepath.ToSlash(dir), "/")}
		s := startWatched(t, path, o)
		s.move()
		time.Sleep(time.Minute)
		assert.Equal(t, "good", s.verdict())
		require.NoError(t, s.Close())
		assert.NoFileExists(t, filepath.Join(dir, "writer"))

		require.NoError(t, os.Rename(dir, dir+".unmounted"))
		s = startWatched(t, path, o)
		assert.Regexp(t, "^degraded backup_lease", s.verdict())
		require.NoError(t, os.Rename(dir+".unmounted", dir))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "good", s.verdict())
	})
}
