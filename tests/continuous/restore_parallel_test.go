package continuous_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

const roundTrip = 30 * time.Millisecond

// longLog returns a backup with a full copy of the given size that is followed by one segment for
// each move, and the contents of its database.
func longLog(t testing.TB, kib, moves int) (*fakestore.Bucket, map[string]string) {
	path, bucket := filepath.Join(t.TempDir(), "games.db"), &fakestore.Bucket{}
	o := scheduled(nil)
	g := openGames(t, path, o)
	g.fill(t, "old-", kib)
	require.NoError(t, g.db.Close())
	o.Backup = backup.Options{Target: bucket}
	g = openGames(t, path, o)
	g.stored(t)
	g.play(t, moves)
	want := g.contents(t)
	require.NoError(t, g.db.Close())
	resegment(t, bucket, 1)
	return bucket, want
}

func TestRestore_Parallel(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bucket, want := longLog(t, 8<<10, 320)
		bucket.Latency = roundTrip
		var mu sync.Mutex
		gets := map[string]int{}
		var firstSegment, lastChunk time.Time
		bucket.SetHook(func(_ context.Context, method, name string) error {
			mu.Lock()
			defer mu.Unlock()
			if method == "GET" {
				gets[name]++
			}
			if strings.HasPrefix(name, "chunks/") {
				lastChunk = time.Now()
			} else if strings.Contains(name, "/log/") && firstSegment.IsZero() {
				firstSegment = time.Now()
			}
			return nil
		})
		path, r := restore(t, bucket, backup.Moment{})
		assert.Equal(t, want, contents(t, path))
		assert.Greater(t, len(gets), 320+64)
		for name, n := range gets {
			assert.Equal(t, 1, n, name)
		}
		assert.LessOrEqual(t, r.Took, 16*roundTrip)
		assert.True(t, firstSegment.Before(lastChunk), "the log is read while chunks are downloaded")
	})
}

// TestRestore_JoinedMeanwhile joins the segments before each of several requests of a restore.
func TestRestore_JoinedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original, want := longLog(t, 16, 200)
		for _, joins := range []map[int]int{{1: 64}, {50: 64}, {150: 1000}, {5: 2, 60: 4, 120: 16}} {
			bucket := &fakestore.Bucket{Latency: roundTrip}
			bucket.Objects = original.Copied().Objects
			var mu sync.Mutex
			requests := 0
			bucket.SetHook(func(_ context.Context, _, name string) error {
				mu.Lock()
				defer mu.Unlock()
				if strings.Contains(name, "/log/") {
					if requests++; joins[requests] > 0 {
						resegment(t, bucket, joins[requests])
					}
				}
				return nil
			})
			path := filepath.Join(t.TempDir(), "restored.db")
			var err error
			used := bucket.During(func() { _, err = backup.Restore(t.Context(), bucket, path, backup.Moment{}) })
			require.NoError(t, err, joins)
			assert.Equal(t, want, contents(t, path), joins)
			assert.Greater(t, used.List, 1, joins)
			assert.LessOrEqual(t, used.List, 1+len(joins), joins)
		}
	})
}

// TestRestore_PrunedMeanwhile replaces the only full copy, and prunes its log, after a restore has
// listed them.
func TestRestore_PrunedMeanwhile(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		live := &fakestore.Memory{}
		o := scheduled(live)
		o.Backup.Keep, o.Backup.KeepFor = 1, time.Nanosecond
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), o)
		g.stored(t)
		g.play(t, 5)
		g.stored(t)
		before := live.Copied()
		g.play(t, 5)
		time.Sleep(3 * hour)
		want := g.contents(t)
		require.NoError(t, g.db.Close())
		for _, at := range []string{"/copies/", "chunks/", "/log/"} {
			bucket := &fakestore.Bucket{}
			bucket.Objects = before.Copied().Objects
			prune := sync.OnceFunc(func() {
				bucket.Lock()
				defer bucket.Unlock()
				bucket.Objects = live.Copied().Objects
			})
			bucket.SetHook(func(_ context.Context, _, name string) error {
				if strings.Contains(name, at) {
					prune()
				}
				return nil
			})
			path := filepath.Join(t.TempDir(), "restored.db")
			r, err := backup.Restore(t.Context(), bucket, path, backup.Moment{})
			require.NoError(t, err, at)
			assert.Equal(t, want, contents(t, path), at)
			assert.Empty(t, r.Skipped, at)
		}
	})
}

func TestRestore_FileExists(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, os.WriteFile(path, []byte("mine"), 0o600))
	_, err := backup.Restore(t.Context(), &fakestore.Memory{}, path, backup.Moment{})
	assert.ErrorIs(t, err, fs.ErrExist)
	assert.NotErrorIs(t, err, backup.ErrEmpty)
	assert.ErrorContains(t, err, "the file already exists")
}

// BenchmarkRestore restores from an object store with a latency of 30 ms.
func BenchmarkRestore(b *testing.B) {
	for _, size := range []struct {
		name       string
		kib, moves int
	}{{"100MiB", 100 << 10, 1}, {"1000segments", 16, 1000}} {
		b.Run(size.name, func(b *testing.B) {
			bucket, _ := longLog(b, size.kib, size.moves)
			bucket.Latency = roundTrip
			path := filepath.Join(b.TempDir(), "restored.db")
			used := bucket.During(func() {
				for b.Loop() {
					_, err := backup.Restore(b.Context(), bucket, path, backup.Moment{})
					require.NoError(b, err)
					require.NoError(b, os.Remove(path))
				}
			})
			b.ReportMetric(float64(used.Get)/float64(b.N), "GETs/op")
		})
	}
}
