//go:build slow

package continuous_test

import (
	"context"
	"fmt"
	"io/fs"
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
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
)

// traffic is what has passed to and from a target.
type traffic struct {
	put, got  int64 // bytes; got counts the log only
	chunks    int64 // requests for single chunks
	manifests int64 // requests for the chunk lists of full copies
}

// metered is a target that counts its traffic.
type metered struct {
	*fakestore.Memory
	mu   sync.Mutex
	used traffic
}

func newMetered() *metered {
	m := &metered{Memory: &fakestore.Memory{}}
	m.SetFault(func(_ int, what, name string, b []byte) ([]byte, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if what == "put" {
			m.used.put += int64(len(b))
		} else if strings.Contains(name, "/log/") {
			m.used.got += int64(len(b))
		}
		if strings.HasPrefix(name, "chunks/") && what != "list" {
			m.used.chunks++
		} else if strings.Contains(name, "/copies/") {
			m.used.manifests++
		}
		return b, nil
	})
	return m
}

// during returns the traffic while fn runs.
func (m *metered) during(fn func()) traffic {
	m.mu.Lock()
	m.used = traffic{}
	m.mu.Unlock()
	fn()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

// openFilled opens a file of the given size with a backup, half an hour after its first full copy.
func openFilled(t *testing.T, path string, kib int, o savepoint.Options) games {
	g := openGames(t, path, savepoint.Options{NoCompression: true, Logger: o.Logger})
	g.fill(t, "old-", kib)
	require.NoError(t, g.db.Close())
	g = openGames(t, path, o)
	g.awaitCopy(t, 1)
	time.Sleep(hour/2 - time.Since(g.db.Stats().Continuous.Copy))
	require.EqualValues(t, 1, g.copies())
	return g
}

// awaitCopy waits until the nth full copy is stored. With Options.BackupRate, a copy takes a time
// that varies even on a fake clock, because the size of the file depends on how writes were batched.
func (g games) awaitCopy(t *testing.T, n int64) {
	t.Helper()
	require.Eventually(t, func() bool { return g.copies() == n }, 3*hour, time.Millisecond, "full copy %d", n)
}

func (g games) copies() int64 { return g.db.Stats().Continuous.Copies }

// requireRestored checks that the latest state in the target is the state of the database.
func (g games) requireRestored(t *testing.T, target backup.Target) {
	t.Helper()
	restored, _ := restore(t, target, backup.Moment{})
	require.Equal(t, g.contents(t), contents(t, restored))
}

// TestSchedule_CostFollowsChanges plays the same moves in a small file and in a large one.
func TestSchedule_CostFollowsChanges(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	var costs []traffic
	for _, kib := range []int{512, 4096} {
		synctest.Test(t, func(t *testing.T) {
			target := newMetered()
			g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), kib, scheduled(target))
			for range 2 {
				costs = append(costs, target.during(func() {
					g.play(t, 50)
					time.Sleep(hour)
				}))
			}
			assert.EqualValues(t, 1, g.copies())
			g.requireRestored(t, target)
		})
	}
	for _, cost := range costs {
		assert.EqualValues(t, 1, cost.chunks)
		assert.LessOrEqual(t, cost.manifests, int64(1))
		assert.InEpsilon(t, costs[0].put, cost.put, 0.25)
		assert.InEpsilon(t, costs[0].put, cost.got, 0.5, "each period reads its own changes only")
	}
}

// TestSchedule_LongLog checks that a long log is followed by a full copy, also if it was written in
// several runs.
func TestSchedule_LongLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, target := filepath.Join(t.TempDir(), "games.db"), newMetered()
		g := openFilled(t, path, 4096, scheduled(target))
		runs := 0
		for ; runs == 0 || g.copies() == 0; runs++ {
			require.Less(t, runs, 20)
			require.NoError(t, g.db.Close())
			g = openGames(t, path, scheduled(target))
			g.fill(t, fmt.Sprint("run", runs, "-"), 32)
			time.Sleep(hour)
		}
		assert.Greater(t, runs, 1)
		time.Sleep(5 * hour)
		assert.EqualValues(t, 1, g.copies())
		g.requireRestored(t, target)
	})
}

// TestSchedule_Daily checks that a quiet database gets one full copy a day, which stores little,
// and counts as backed up in between.
func TestSchedule_Daily(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := newMetered()
		o := scheduled(target)
		o.Health.Backup = 2 * hour
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 4096, o)
		cost := target.during(func() {
			for hours := int64(1); hours <= 48; hours++ {
				g.play(t, 1)
				time.Sleep(hour)
				require.Equal(t, 1+hours/24, g.copies())
				require.WithinDuration(t, time.Now(), g.db.Stats().Backup, hour)
				require.Equal(t, report.Good, g.db.Health().Status, "%v", g.db.Health())
			}
		})
		assert.Less(t, cost.put, int64(2<<20))

		target.SetFault(func(int, string, string, []byte) ([]byte, error) { return nil, fs.ErrPermission })
		time.Sleep(3 * hour)
		assert.Contains(t, g.db.Health().String(), "no backup has been taken for more than")
		assert.NotEmpty(t, g.db.Stats().Continuous.CopyError)
		target.SetFault(nil)
	})
}

// TestSchedule_Restart checks that a restart neither copies the file nor reads its chunks, and
// that frequent restarts do not put off the daily copy.
func TestSchedule_Restart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, target := filepath.Join(t.TempDir(), "games.db"), newMetered()
		g := openFilled(t, path, 1024, scheduled(target))
		restart := func() {
			require.NoError(t, g.db.Close())
			time.Sleep(2 * hour)
			g = openGames(t, path, scheduled(target))
			g.play(t, 1)
			time.Sleep(hour)
		}
		for range 7 {
			cost := target.during(restart)
			require.Zero(t, g.copies())
			require.LessOrEqual(t, cost.chunks, int64(1))
			require.False(t, g.db.Stats().Backup.IsZero())
		}
		restart()
		assert.EqualValues(t, 1, g.copies())
		g.requireRestored(t, target)
	})
}

// TestSchedule_Repairs removes or corrupts parts of a backup, which a later full copy makes up for.
func TestSchedule_Repairs(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		objects string
		remove  bool
		within  time.Duration
	}{
		"corrupt log":        {"/log/", false, hour},
		"missing log":        {"/log/", true, hour},
		"missing manifest":   {"/copies/", true, hour},
		"corrupt manifest":   {"/copies/", false, day},
		"corrupt chunks":     {"chunks/", false, hour},
		"missing chunks":     {"chunks/", true, hour},
		"missing start":      {"/start", true, hour},
		"missing everything": {"", true, hour},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "missing log" || (name == "corrupt chunks" && long.Race()))
			synctest.Test(t, func(t *testing.T) {
				target := newMetered()
				g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 1024, scheduled(target))
				g.play(t, 5)
				time.Sleep(hour / 4)
				target.Lock()
				for name, b := range target.Objects {
					if strings.Contains(name, test.objects) {
						if target.Objects[name] = b[1:]; test.remove {
							delete(target.Objects, name)
						}
					}
				}
				target.Unlock()
				time.Sleep(test.within)
				assert.GreaterOrEqual(t, g.copies(), int64(2))
				g.requireRestored(t, target)
				all, err := backup.List(t.Context(), target)
				require.NoError(t, err)
				assert.NotEmpty(t, all[0].Database, "the start of the generation is intact")
			})
		})
	}
}

// TestSchedule_PurgedDataExpires purges a game from an otherwise idle database. The game can be
// restored for KeepFor, and is gone from the target a day and an hour after that.
func TestSchedule_PurgedDataExpires(t *testing.T) {
	t.Parallel()
	for name, keep := range map[string]int{"default": 0, "many copies": 14} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "default")
			synctest.Test(t, func(t *testing.T) {
				target := newMetered()
				o := scheduled(target)
				o.Backup.Keep = keep
				g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 64, o)
				_, err := g.Append(t.Context(), "secret", document.Transition{Action: "join", Update: map[string]any{"name": secret}})
				require.NoError(t, err)
				want, before := g.contents(t), time.Now()
				time.Sleep(time.Millisecond)
				require.NoError(t, g.Purge(t.Context(), "secret"))

				time.Sleep(36 * hour)
				g.fill(t, "busy-", 512) // The extra copy shifts the daily ones.
				time.Sleep(week - 36*hour - hour)
				restored, _ := restore(t, target, backup.Moment{Time: before})
				assert.Equal(t, want, contents(t, restored))
				assert.True(t, target.Contains(t, secret))
				time.Sleep(day + 2*hour)
				assert.False(t, target.Contains(t, secret))
				g.requireRestored(t, target)
			})
		})
	}
}

// stalling is a target that calls a function before it stores its next chunk.
type stalling struct {
	backup.Target
	next atomic.Pointer[func()]
}

func (s *stalling) Put(ctx context.Context, name string, data []byte) error {
	if strings.HasPrefix(name, "chunks/") {
		if fn := s.next.Swap(nil); fn != nil {
			(*fn)()
		}
	}
	return s.Target.Put(ctx, name, data)
}

// TestFullCopy_WhileStored checks that only changed chunks wait on the local disk, and that writes,
// purges and a vacuum do not wait for the target.
func TestFullCopy_WhileStored(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	long.Sweep(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, target := t.TempDir(), &stalling{Target: &fakestore.Memory{}}
		g := openFilled(t, filepath.Join(dir, "games.db"), 8192, scheduled(target))
		g.play(t, 10)
		want := g.contents(t)
		during := func() {
			var temporary int64
			assert.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
				if err == nil && !info.IsDir() && filepath.Dir(path) != dir {
					temporary += info.Size()
				}
				return err
			}))
			assert.Positive(t, temporary)
			assert.Less(t, temporary, int64(2<<20))
			time.Sleep(time.Millisecond)
			g.play(t, 10)
			assert.NoError(t, g.Purge(t.Context(), "old-1"))
			_, err := g.db.Vacuum(t.Context())
			assert.NoError(t, err)
		}
		target.next.Store(&during)
		time.Sleep(day)
		require.Nil(t, target.next.Load())
		restored, r := restore(t, target, backup.Moment{Time: g.db.Stats().Continuous.Copy})
		assert.Zero(t, r.Changes)
		assert.Equal(t, want, contents(t, restored))
		g.requireRestored(t, target)
	})
}

// TestFullCopy_WhileRead writes, purges and vacuums while a slow full copy reads the file.
func TestFullCopy_WhileRead(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := newMetered()
		o := scheduled(target)
		o.BackupRate = 128 << 20
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 2048, o)
		g.play(t, 1)
		want := g.contents(t)
		time.Sleep(day - hour)
		for target.Count("busy/") == 0 {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Millisecond)
		for i := range 100 {
			require.NoError(t, g.Purge(t.Context(), fmt.Sprint("old-", i)))
		}
		for i := range 3 {
			g.fill(t, fmt.Sprint("new", i, "-"), 512)
			require.NoError(t, g.db.Pause(t.Context(), func() error { return nil }))
		}
		require.EqualValues(t, 1, g.copies())
		_, err := g.db.Vacuum(t.Context())
		require.NoError(t, err)
		g.awaitCopy(t, 2)
		restored, r := restore(t, target, backup.Moment{Time: g.db.Stats().Continuous.Copy})
		assert.Zero(t, r.Changes)
		assert.Equal(t, want, contents(t, restored))
		g.requireRestored(t, target)
	})
}
