package compat_test

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/compat"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// open opens the database file in dir, using the keys, archive and other companion files in the
// directory with. It closes the database when the test ends.
func open(t *testing.T, dir, with string) *compat.Games {
	t.Helper()
	o := compat.Options(with)
	o.Snapshot.OnClose = savepoint.Off
	if dir != with {
		o.Backup, o.Mirrors = backup.Options{}, nil
	}
	g, err := compat.Open(dir, o)
	require.NoError(t, err)
	t.Cleanup(func() { g.DB.Close() })
	return g
}

func holds(t *testing.T, g *compat.Games) string {
	t.Helper()
	s, err := g.Holds(t.Context())
	require.NoError(t, err)
	return s
}

// requireBackup validates the continuous backup in dir, if there is one, and restores it.
func requireBackup(t *testing.T, dir, want string) {
	t.Helper()
	o := compat.Options(dir)
	if o.Backup.Directory == "" {
		return
	}
	target, restored := backup.Dir(filepath.Join(o.Backup.Directory, compat.File)), t.TempDir()
	found, err := backup.Check(t.Context(), target)
	require.NoError(t, err)
	require.Empty(t, found.Problems)
	_, err = backup.Restore(t.Context(), target, filepath.Join(restored, compat.File), backup.Moment{}, o.Encryption)
	require.NoError(t, err)
	require.Equal(t, want, holds(t, open(t, restored, dir)), "restored from the continuous backup")
}

// harm corrupts all events and snapshots in a closed file.
func harm(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"events", "snapshots", "bases"} {
			b, values := tx.Bucket([]byte(name)), map[string][]byte{}
			require.NoError(t, b.ForEach(func(k, v []byte) error {
				values[string(k)] = bytes.Clone(v)
				return nil
			}))
			for k, v := range values {
				v[len(v)-1] ^= 1
				require.NoError(t, b.Put([]byte(k), v))
			}
		}
		return nil
	}))
}

// TestReleases_Files checks that each database of an earlier release opens, and has the contents
// that were recorded by that release. It must also be possible to back it up, restore it from its
// continuous backup, write to it, and reopen it.
func TestReleases_Files(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("../../../testdata/compat/*/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	sample := []string{"format-1/closed.zip", "format-2/killed.zip", "v0.10.0/encrypted.zip"}
	for _, path := range paths {
		release, condition := filepath.Base(filepath.Dir(path)), filepath.Base(path)
		t.Run(release+"/"+condition[:len(condition)-len(".zip")], func(t *testing.T) {
			long.Sample(t, slices.Contains(sample, release+"/"+condition))
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "db")
			z, err := zip.OpenReader(path)
			require.NoError(t, err)
			defer z.Close()
			require.NoError(t, compat.Copy(dir, z))
			want, err := os.ReadFile(filepath.Join(dir, compat.Now))
			require.NoError(t, err)

			if compat.HasBouts(release) && condition == "closed.zip" {
				requireSwept(t, filepath.Join(dir, compat.File))
			}

			o := compat.Options(dir)
			requireBackup(t, dir, string(want))

			g := open(t, dir, dir)
			require.Equal(t, string(want), holds(t, g))
			require.NoError(t, g.Verify(t.Context()))
			if compat.HasBouts(release) {
				require.NoError(t, g.CheckBouts(t.Context()))
			}
			if text, err := os.ReadFile(filepath.Join(dir, compat.Position)); err == nil {
				pos, err := g.DB.ParsePosition(t.Context(), string(text))
				require.NoError(t, err)
				reader, err := g.DB.FeedPos(t.Context(), compat.Reader)
				require.NoError(t, err)
				require.Equal(t, reader, pos)
			}
			if condition == "killed.zip" {
				assert.Positive(t, g.DB.OpenReport().Replay.Records, "records that were in the journal only")
			}

			if o.Mirrors != nil {
				want, err := g.Mirrored(t.Context())
				require.NoError(t, err)
				require.Contains(t, want, "table hybrid/long")
				if compat.HasDuels(release) {
					require.Contains(t, want, `"duel/finished later"`)
				}
				damaged := filepath.Join(t.TempDir(), "db")
				require.NoError(t, compat.Copy(damaged, z))
				harm(t, filepath.Join(damaged, compat.File))
				got, err := open(t, damaged, damaged).Mirrored(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, got, "from the mirror")
			}

			saved := t.TempDir()
			_, err = g.DB.BackupFile(t.Context(), filepath.Join(saved, compat.File))
			require.NoError(t, err)
			require.Equal(t, string(want), holds(t, open(t, saved, dir)), "in the backup")

			if before, err := os.ReadFile(filepath.Join(dir, compat.Unarchived)); err == nil {
				_, err := g.Unarchive(t.Context())
				require.NoError(t, err)
				require.Equal(t, string(before), holds(t, g), "with what was in the archive")
			}

			if compat.HasMatches(release) {
				require.NoError(t, g.CheckMatches(t.Context()))
			}
			if compat.HasDuels(release) {
				require.NoError(t, g.CheckDuels(t.Context()))
			}
			if compat.HasRealms(release) {
				require.NoError(t, g.CheckRealms(t.Context()))
			}
			if compat.HasBouts(release) {
				require.NoError(t, g.CountBouts(t.Context()))
			}

			require.NoError(t, g.Write(t.Context()))
			written := holds(t, g)
			require.NoError(t, g.DB.Close())
			requireBackup(t, dir, written)
			g = open(t, dir, dir)
			require.Equal(t, written, holds(t, g), "after it was written to, and opened again")
			require.NoError(t, g.Verify(t.Context()))
		})
	}
}

// TestReleases_Purge covers the first release, which used the same object names for the machines of
// all databases that share a directory. In such a directory, Purge deletes only what provably
// belongs to the machine, and reports what it had to leave, unless Options.OnlyUser declares that
// there is no other database.
func TestReleases_Purge(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	z, err := zip.OpenReader("../../../testdata/compat/format-2/encrypted.zip")
	require.NoError(t, err)
	defer z.Close()
	require.NoError(t, compat.Copy(dir, z))
	outside := func(id string) (found []string) {
		for _, pattern := range []string{"*/*/*/" + id, "*/*/*/" + id + "-*", "*/*/*/" + id + "%*"} {
			paths, err := filepath.Glob(filepath.Join(dir, pattern))
			require.NoError(t, err)
			found = append(found, paths...)
		}
		return found
	}
	require.Len(t, outside("compacted"), 5)
	g := open(t, dir, dir)
	before := holds(t, g)
	err = g.Purge(t.Context(), "secret table", "compacted")
	require.ErrorIs(t, err, keystore.ErrNoKey)
	require.ErrorContains(t, err, "Options.OnlyUser")
	require.Equal(t, before, holds(t, g), "nothing is removed")
	require.Len(t, outside("compacted"), 5)
	require.NoError(t, g.Purge(t.Context(), "table hybrid", "compacted"))
	require.Len(t, outside("compacted"), 3, "its own segment and snapshot are gone")

	other := filepath.Join(dir, compat.Archive, "table%20hybrid", "05", "finished-3-0123456789abcdef.jsonl.gz")
	require.NoError(t, os.WriteFile(other, nil, 0o600))
	require.ErrorContains(t, g.Purge(t.Context(), "table hybrid", "finished"), "1 segment with")
	require.FileExists(t, other)
	require.Len(t, outside("finished"), 4)
	require.NoError(t, g.DB.Close())

	o := compat.Options(dir)
	o.OnlyUser = true
	g, err = compat.Open(dir, o)
	require.NoError(t, err)
	for _, id := range []string{"compacted", "finished"} {
		require.NoError(t, g.Purge(t.Context(), "secret table", id))
	}
	require.ErrorIs(t, g.Purge(t.Context(), "table hybrid", "finished"), savepoint.ErrNotFound)
	require.NoError(t, g.DB.Close())
	require.Empty(t, append(outside("compacted"), outside("finished")...))
}
