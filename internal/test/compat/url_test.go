package compat_test

import (
	"archive/zip"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/compat"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestReleases_URL starts a server on the backup that an earlier release left at a URL, both with
// that release's database file and on an empty disk. The server must take the lease, have the
// contents that the release recorded, and continue the backup.
func TestReleases_URL(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("../../../testdata/compat/*/url/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	sample := []string{"v0.3.0/released/old file", "v0.10.0/abandoned/empty disk"}
	for _, path := range paths {
		release, condition := filepath.Base(filepath.Dir(filepath.Dir(path))), strings.TrimSuffix(filepath.Base(path), ".zip")
		for _, disk := range []string{"old file", "empty disk"} {
			t.Run(release+"/"+condition+"/"+disk, func(t *testing.T) {
				long.Sample(t, slices.Contains(sample, release+"/"+condition+"/"+disk))
				t.Parallel()
				dir := filepath.Join(t.TempDir(), "db")
				z, err := zip.OpenReader(path)
				require.NoError(t, err)
				defer z.Close()
				require.NoError(t, compat.Copy(dir, z))
				if disk == "empty disk" {
					loseDisk(t, dir)
				}
				// The fake clock skips the wait for the lease. It has to agree with the times of files.
				now := time.Now()
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(time.Until(now))
					continueBackup(t, dir, release, condition == "released")
				})
			})
		}
	}
}

func continueBackup(t *testing.T, dir, release string, released bool) {
	old := readLease(t, dir)
	require.Equal(t, released, old.Free)
	requireIntact(t, dir)

	g, waited := start(t, dir)
	if released {
		require.Less(t, waited, old.Lasts, "a released lease is taken without waiting")
	} else {
		require.GreaterOrEqual(t, waited, old.Lasts, "the holder gets time to respond")
	}
	require.Equal(t, lease{Term: old.Term + 1, Lasts: old.Lasts}, readLease(t, dir))
	require.Equal(t, readFile(t, dir, compat.Now), holds(t, g))
	require.NoError(t, g.Verify(t.Context()))
	if compat.HasBouts(release) {
		require.NoError(t, g.CheckBouts(t.Context()))
	}

	pos, err := g.DB.ParsePosition(t.Context(), readFile(t, dir, compat.Position))
	require.NoError(t, err)
	reader, err := g.DB.FeedPos(t.Context(), compat.Reader)
	require.NoError(t, err)
	require.Equal(t, reader, pos)

	_, err = g.Unarchive(t.Context())
	require.NoError(t, err)
	require.Equal(t, readFile(t, dir, compat.Unarchived), holds(t, g), "with what was in the archive")

	require.NoError(t, g.CheckMatches(t.Context()))
	require.NoError(t, g.CheckRealms(t.Context()))
	if compat.HasDuels(release) {
		require.NoError(t, g.CheckDuels(t.Context()))
	}
	if compat.HasBouts(release) {
		require.NoError(t, g.CountBouts(t.Context()))
	}
	require.NoError(t, g.Write(t.Context()))
	written := holds(t, g)
	require.NoError(t, g.DB.Close())
	requireIntact(t, dir)

	loseDisk(t, dir)
	g, _ = start(t, dir)
	require.Equal(t, written, holds(t, g), "after it was written to, and restored")
}

// start opens the database in dir, and checks that it holds the backup's lease. It also returns how
// long that took.
func start(t *testing.T, dir string) (*compat.Games, time.Duration) {
	t.Helper()
	o, began := compat.Options(dir), time.Now()
	o.Snapshot.OnClose = savepoint.Off
	o.RetainEvery = -1 // What retention removes depends on today's date.
	g, err := compat.Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() { g.DB.Close() })
	require.Equal(t, "held", g.DB.Stats().Continuous.Lease)
	return g, time.Since(began)
}

// loseDisk removes the database file in dir, and the files that are named after it.
func loseDisk(t *testing.T, dir string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, compat.File+"*"))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		require.NoError(t, os.RemoveAll(path))
	}
}

// requireIntact verifies every object of the backup in dir.
func requireIntact(t *testing.T, dir string) {
	t.Helper()
	found, err := backup.Check(t.Context(), backup.Dir(filepath.Join(dir, compat.Location)))
	require.NoError(t, err)
	require.Empty(t, found.Problems)
}

// A lease is a part of the lease object at a backup's location.
type lease struct {
	Term  uint64
	Lasts time.Duration
	Free  bool
}

func readLease(t *testing.T, dir string) (l lease) {
	t.Helper()
	b, _, err := backup.Dir(filepath.Join(dir, compat.Location)).Read(t.Context(), "lease")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, &l))
	return l
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return string(b)
}
