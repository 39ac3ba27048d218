package compat_test

import (
	"archive/zip"
	"context"
	"encoding/binary"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/compat"
)

// eachBouts runs test on a copy of one database of each release that has bouts.
func eachBouts(t *testing.T, test func(t *testing.T, dir string)) {
	t.Parallel()
	paths, err := filepath.Glob("../../../testdata/compat/*/saved.zip")
	require.NoError(t, err)
	tested := 0
	for _, path := range paths {
		release := filepath.Base(filepath.Dir(path))
		if !compat.HasBouts(release) {
			continue
		}
		tested++
		t.Run(release, func(t *testing.T) {
			dir := t.TempDir()
			z, err := zip.OpenReader(path)
			require.NoError(t, err)
			defer z.Close()
			require.NoError(t, compat.Copy(dir, z))
			test(t, dir)
		})
	}
	require.Positive(t, tested)
}

// openAt opens the database in dir with a clock that stands at now.
func openAt(t *testing.T, dir string, now time.Time) *compat.Games {
	t.Helper()
	o := compat.Options(dir)
	o.NoVerify = true
	o.Now = func() time.Time { return now }
	g, err := compat.Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() { g.DB.Close() })
	return g
}

// TestReleases_TimeBounds sets the clock back to before the times that an earlier release has stored
// in its heads. They hold a game for at most ten seconds.
func TestReleases_TimeBounds(t *testing.T) {
	eachBouts(t, func(t *testing.T, dir string) {
		g := openAt(t, dir, time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC))
		times := func(id string) []time.Time {
			all, err := g.MoveTimes(t.Context(), id)
			require.NoError(t, err)
			return all
		}
		reopenAt := func(now time.Time) {
			require.NoError(t, g.DB.Close())
			g = openAt(t, dir, now)
		}
		traded := times(compat.Traded)[0]

		reopenAt(traded.Add(-10 * time.Second))
		require.NoError(t, g.Move(t.Context(), compat.MovedOn))
		assert.Equal(t, traded, times(compat.MovedOn)[2], "a move waits for the transaction")

		now := traded.Add(-30 * time.Minute) // between the two moves of SetBack
		reopenAt(now)
		require.NoError(t, g.Move(t.Context(), compat.Traded))
		assert.Equal(t, now, times(compat.Traded)[1], "a move after a transaction")
		require.NoError(t, g.MoveTogether(t.Context(), compat.SetBack, compat.MovedOn, "new"))
		assert.Equal(t, now, times("new")[0], "a transaction after later records")
	})
}

// TestReleases_WeeklySweep checks that the verification continues the schedule of an earlier release.
func TestReleases_WeeklySweep(t *testing.T) {
	eachBouts(t, func(t *testing.T, dir string) {
		beginsSweep := func(day int) bool {
			g := openAt(t, dir, time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC))
			db := bridge.Of(g.DB)
			before, err := db.Engine().Note(t.Context(), "swept/bout")
			require.NoError(t, err)
			require.NoError(t, db.VerifyNext(t.Context()))
			after, err := db.Engine().Note(t.Context(), "swept/bout")
			require.NoError(t, err)
			require.NoError(t, g.DB.Close())
			return string(before) != string(after)
		}
		assert.False(t, beginsSweep(7))
		assert.True(t, beginsSweep(9))
	})
}

// TestReleases_LeaderboardSweep checks that a leaderboard sweeps once after an earlier release,
// whose note does not say which processes have written since.
func TestReleases_LeaderboardSweep(t *testing.T) {
	eachBouts(t, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			const century = 100 * 365 * 24 * time.Hour
			time.Sleep(century) // The note has the real time at which it was written.
			g := openAt(t, dir, time.Now())
			sweeps := bridge.Of(g.DB).Sweeps("bout", "marker", "leaderboard")
			assert.Zero(t, sweeps.DueIn(t.Context(), century))
			require.NoError(t, sweeps.Do(t.Context(), func(ctx context.Context) error {
				return g.Board.Count(ctx, compat.Uncounted)
			}))
			assert.Positive(t, sweeps.DueIn(t.Context(), century))
		})
	})
}

// requireSwept checks in the counters of a closed file that its index has been swept, and that the
// sweep has yet to make up for some of the removed records.
func requireSwept(t *testing.T, path string) {
	t.Helper()
	const countersLen, fieldSweep = 24, 5
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		value := tx.Bucket([]byte("counters")).Get([]byte("last"))
		_, payload, err := format.ParseValue(value, len(value))
		require.NoError(t, err)
		progress, err := format.Field(payload[countersLen:], fieldSweep)
		require.NoError(t, err)
		require.Len(t, progress, 16)
		require.Less(t, binary.BigEndian.Uint64(progress[8:]), uint64(compat.PurgedMoves))
		return nil
	}))
}
