//go:build slow

package continuous_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
)

// The tests in this file use the fake clock and the proportions of schedule_test.go.

const secret = "a name to be forgotten"

func (g games) tellSecret(t *testing.T) {
	_, err := g.Append(t.Context(), "secret", document.Transition{Action: "join", Update: map[string]any{"name": secret}})
	require.NoError(t, err)
}

func TestIdle_Cost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{}
		o := scheduled(target)
		o.Health.Backup = 2 * hour
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 1024, o)
		g.play(t, 1)
		time.Sleep(2 * day)
		require.EqualValues(t, 2, g.copies())
		const hours = 3 * 24
		used := target.During(func() {
			for range hours {
				time.Sleep(hour)
				require.WithinDuration(t, time.Now(), g.db.Stats().Backup, hour)
				require.Equal(t, report.Good, g.db.Health().Status, "%v", g.db.Health())
			}
		})
		assert.EqualValues(t, 2, g.copies())
		assert.Zero(t, used.Put+used.Delete)
		assert.LessOrEqual(t, used.List, 2*hours+10)
		assert.LessOrEqual(t, used.Get, 2*hours+10, "the start and one chunk")
	})
}

func TestIdle_Restarts(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, target := filepath.Join(t.TempDir(), "games.db"), &fakestore.Bucket{}
		g := openFilled(t, path, 16, scheduled(target))
		g.play(t, 1)
		time.Sleep(2 * day)
		for range 20 { // The first Close stores a snapshot.
			require.NoError(t, g.db.Close())
			time.Sleep(week)
			g = openGames(t, path, scheduled(target))
			time.Sleep(hour / 2)
			require.Zero(t, g.copies())
			require.WithinDuration(t, time.Now(), g.db.Stats().Backup, hour)
		}
		g.requireRestored(t, target)

		require.Len(t, target.Names("unedited/"), 1)
		g.play(t, 1)
		time.Sleep(3 * day)
		assert.EqualValues(t, 1, g.copies())
		g.play(t, 1)
		time.Sleep(day)
		_, err := backup.Prune(t.Context(), target, 1, 0)
		require.NoError(t, err)
		assert.Empty(t, target.Names("unedited/"))
	})
}

// TestIdle_PurgedDataExpires purges a game in various ways, after which nothing is written.
func TestIdle_PurgedDataExpires(t *testing.T) {
	t.Parallel()
	type run struct {
		games
		t    *testing.T
		path string
		o    savepoint.Options
	}
	purge := func(r *run) { require.NoError(r.t, r.Purge(r.t.Context(), "secret")) }
	reopen := func(r *run, o savepoint.Options) {
		require.NoError(r.t, r.db.Close())
		r.games = openGames(r.t, r.path, o)
	}
	for name, test := range map[string]struct {
		keep int
		do   func(*run)
	}{
		"last write":         {3, purge},
		"one copy":           {1, purge},
		"before a move":      {3, func(r *run) { purge(r); r.play(r.t, 1) }},
		"before a restart":   {3, func(r *run) { purge(r); r.play(r.t, 1); reopen(r, r.o) }},
		"after a restart":    {3, func(r *run) { reopen(r, r.o); time.Sleep(hour); purge(r) }},
		"restart in between": {3, func(r *run) { purge(r); time.Sleep(day); reopen(r, r.o) }},
		"after another": {3, func(r *run) {
			require.NoError(r.t, r.Purge(r.t.Context(), "old-0"))
			time.Sleep(3 * day)
			purge(r)
		}},
		"without the backup": {3, func(r *run) {
			reopen(r, savepoint.Options{NoCompression: true, Logger: r.o.Logger})
			purge(r)
			reopen(r, r.o)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "last write" || (name == "before a restart" && long.Race()))
			synctest.Test(t, func(t *testing.T) {
				target := &fakestore.Memory{}
				r := &run{t: t, path: filepath.Join(t.TempDir(), "games.db"), o: scheduled(target)}
				r.o.Backup.Keep = test.keep
				r.games = openFilled(t, r.path, 16, r.o)
				r.tellSecret(t)
				time.Sleep(day)
				test.do(r)
				require.True(t, target.Contains(t, secret))
				time.Sleep(week + day + 2*hour)
				assert.False(t, target.Contains(t, secret))
				assert.LessOrEqual(t, r.copies(), int64(8))
				assert.Greater(t, time.Since(r.db.Stats().Continuous.Copy), 4*day, "the copies have stopped")
				r.requireRestored(t, target)
			})
		})
	}
}

// TestIdle_Rekey encrypts an idle database. Its plain text must expire like purged data.
func TestIdle_Rekey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, target := t.TempDir(), &fakestore.Memory{}
		path, keys, o := filepath.Join(dir, "games.db"), filepath.Join(dir, "keys"), scheduled(target)
		g := openFilled(t, path, 16, o)
		g.tellSecret(t)
		require.NoError(t, g.db.Close())
		require.NoError(t, os.WriteFile(keys, fmt.Appendf(nil, "1 %064x\n", 1), 0o600))
		o.Encryption = encryption.File(keys)
		g = openGames(t, path, o)
		time.Sleep(4 * day)
		_, err := g.db.Rekey(t.Context())
		require.NoError(t, err)
		time.Sleep(week + day + 2*hour)
		assert.False(t, target.Contains(t, secret))
	})
}

// TestIdle_AbandonedHistoryExpires rolls a database back, and leaves it idle.
func TestIdle_AbandonedHistoryExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{}
		o := scheduled(target)
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 16, o)
		older, _ := restore(t, target, backup.Moment{})
		g.tellSecret(t)
		require.NoError(t, g.db.Close())
		g = openGames(t, older, o)
		g.play(t, 1)
		time.Sleep(4 * day)
		require.NoError(t, g.db.Close())
		time.Sleep(30 * 24 * time.Hour)
		require.True(t, target.Contains(t, secret))
		g = openGames(t, older, o)
		time.Sleep(4 * hour)
		assert.Zero(t, g.copies())
		assert.False(t, target.Contains(t, secret))
		assert.Len(t, target.Names("/copies/"), 3)
		g.requireRestored(t, target)
	})
}

// TestIdle_LostChunk removes a single chunk, as a lifecycle rule does, or a late delete of a server
// that was replaced.
func TestIdle_LostChunk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{}
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 2048, scheduled(target))
		time.Sleep(2 * day)
		require.NoError(t, target.Delete(t.Context(), target.Names("chunks/")[3]))
		target.SetHook(fakestore.Refuse("PUT", fs.ErrPermission))
		time.Sleep(hour)
		assert.True(t, g.db.Stats().Continuous.Incomplete)
		assert.NotEqual(t, report.Good, g.db.Health().Status)

		target.SetHook(nil)
		used := target.During(func() { time.Sleep(3 * hour) })
		assert.Less(t, used.Up, 1<<20)
		assert.False(t, g.db.Stats().Continuous.Incomplete)
		assert.Equal(t, report.Good, g.db.Health().Status, "%v", g.db.Health())
		g.requireRestored(t, target)
	})
}

// TestIdle_CorruptChunk corrupts a single chunk in a directory, all of which is read back in a day.
func TestIdle_CorruptChunk(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		target := backup.Dir(filepath.Join(dir, "backup"))
		g := openFilled(t, filepath.Join(dir, "games.db"), 4096, scheduled(target))
		names, err := fakestore.List(t.Context(), target, "chunks/")
		require.NoError(t, err)
		require.Greater(t, len(names), 30)
		require.NoError(t, target.Put(t.Context(), names[7], []byte("corrupt")))
		// The hour in which the chunk is read is random. Stop at the repair, because further copies
		// are due a day after it.
		for waited := time.Duration(0); waited < day+hour && g.copies() == 1; waited += hour {
			time.Sleep(hour)
		}
		assert.EqualValues(t, 2, g.copies())
		g.requireRestored(t, target)
	})
}

// TestIdle_Outage checks that an unreachable target is reported, but is no reason for a copy.
func TestIdle_Outage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{}
		g := openFilled(t, filepath.Join(t.TempDir(), "games.db"), 16, scheduled(target))
		target.SetHook(fakestore.Refuse("", fs.ErrPermission))
		time.Sleep(hour)
		assert.Contains(t, g.db.Stats().Continuous.CopyError, "check the backup")
		target.SetHook(nil)
		time.Sleep(2 * hour)
		assert.Empty(t, g.db.Stats().Continuous.CopyError)
		assert.EqualValues(t, 1, g.copies())
	})
}

// TestPrune_DeletesRefused runs a backup whose credentials may not delete.
func TestPrune_DeletesRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, target := filepath.Join(t.TempDir(), "games.db"), &fakestore.Bucket{}
		refused := 0
		target.SetHook(func(_ context.Context, method, name string) error {
			if method != "DELETE" {
				return nil
			}
			target.Lock()
			defer target.Unlock()
			if !strings.HasSuffix(name, "/probe") {
				refused++
			}
			return fs.ErrPermission
		})
		o := scheduled(target)
		o.Backup.Keep, o.Backup.KeepFor = 1, hour
		const runs, hours = 3, 4
		for run := range runs {
			log := &syncBuffer{}
			o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			g := openGames(t, path, o)
			for i := range hours {
				g.fill(t, fmt.Sprint("run", run, "-", i, "-"), 32)
				time.Sleep(hour)
			}
			g.requireRestored(t, target)
			assert.Equal(t, report.Good, g.db.Health().Status, "%v", g.db.Health())
			require.NoError(t, g.db.Close())
			assert.Equal(t, 1, strings.Count(log.String(), "purged data stays"), log.String())
		}
		assert.LessOrEqual(t, refused, runs*(hours+3))

		pruned, err := backup.Prune(t.Context(), &target.Memory, 1, 0)
		require.NoError(t, err)
		assert.False(t, pruned.Busy, "the markers that could not be deleted do not hold it up")
		assert.Positive(t, pruned.Chunks)
	})
}

// TestSchedule_ShortLog checks that a small file gets no copy for an hour's moves, which would
// upload several times what the file has grown by. The next day's copy is compressed with DEFLATE.
func TestSchedule_ShortLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{}
		o := scheduled(target)
		o.Backup = backup.Options{Target: target, Delay: 30 * time.Second}
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), o)
		time.Sleep(time.Minute)
		g.fill(t, "new-", 1024)
		time.Sleep(3 * time.Hour)
		require.EqualValues(t, 1, g.copies())
		used := target.During(func() { time.Sleep(21 * time.Hour) })
		require.EqualValues(t, 2, g.copies())
		assert.Less(t, used.Up, 700<<10, "hexadecimal text shrinks to about half")
		g.requireRestored(t, target)
	})
}
