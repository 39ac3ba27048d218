//go:build slow

package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func (s *site) setenv(t *testing.T) {
	t.Setenv("BACKUP_URL", s.data.url)
	t.Setenv("KEY_STORE_URL", s.keys.url)
}

func TestExternal_Missing(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(*testing.T, *site)
		want string
	}{
		"key":             {func(t *testing.T, s *site) { s.keys.lose(t, "ann") }, "room/ann: its key is missing"},
		"latest segment":  {func(t *testing.T, s *site) { s.data.lose(t, "bob-4-") }, "room/bob: its records up to 4 are missing"},
		"earlier segment": {func(t *testing.T, s *site) { s.data.lose(t, "bob-2-") }, "room/bob: its records up to 2 are missing"},
		"corrupt segment": {func(t *testing.T, s *site) {
			require.NoError(t, s.data.Put(t.Context(), s.data.names(t, "bob-2-")[0], []byte("junk")))
		}, "room/bob: its archived records up to 2 cannot be read"},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "key" || name == "latest segment" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, savepoint.Options{})
				_, err := s.rooms.Snapshot(t.Context(), "bob", savepoint.Tag("final")) // This replaces the base.
				require.NoError(t, errors.Join(err, s.Close()))
				s.setenv(t)
				c.harm(t, s)
				for line, status := range map[string]int{"backups validate rooms.db": 1, "check rooms.db": 1, "restore new.db": 0} {
					assert.Contains(t, exits(t, status, line), c.want)
				}
				assert.Contains(t, exits(t, 1, "backups validate rooms.db -json"), `"Kind": "room"`)
				assert.Contains(t, exits(t, 1, "check rooms.db -json"), `"right": false`)
			})
		})
	}
}

func TestExternal_Encrypted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		require.NoError(t, os.WriteFile(keys, []byte("1 "+strings.Repeat("5a", 32)+"\n"), 0o600))
		s := newSite(t, savepoint.Options{Encryption: encryption.File(keys), HideIDs: true})
		require.NoError(t, s.Close())
		s.setenv(t)
		assert.NotContains(t, exits(t, 0, "backups validate rooms.db -keys "+keys), "savepoint:")
		wrong := filepath.Join(t.TempDir(), "wrong")
		assert.Contains(t, exits(t, 0, "backups validate rooms.db -keys "+wrong), "were not checked", "this host has no key file")
		for _, id := range []string{"1 ", "2 "} { // a wrong secret, and a file that lacks key 1
			require.NoError(t, os.WriteFile(wrong, []byte(id+strings.Repeat("6b", 32)+"\n"), 0o600))
			failsWith(t, 3, "failed", "backups validate rooms.db -keys "+wrong)
		}
		s.data.lose(t, "bob-2-")
		assert.Regexp(t, "were not checked.*-keys", exits(t, 0, "backups validate rooms.db"))
		assert.Contains(t, exits(t, 1, "backups validate rooms.db -keys "+keys), "room/bob: its records up to 2")
	})
}

func TestExternal_NotChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, savepoint.Options{})
		require.NoError(t, s.Close())
		require.NoError(t, os.RemoveAll(filepath.Join(s.data.dir, "archive")))
		for _, line := range []string{"backups validate rooms.db -from " + s.data.dir, "check rooms.db", "restore new.db -from " + s.data.dir} {
			assert.Regexp(t, "2 machines erasable, and not checked.*room/ann room/bob", exits(t, 0, line))
			_ = os.Remove("new.db")
			assert.Regexp(t, "1 machine archived, and not checked.*: room/bob", exits(t, 0, line+" -key-store "+s.keys.url))
		}
	})
}

// An unreachable key store must not be reported as having lost its keys.
func TestExternal_KeyStoreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, savepoint.Options{})
		require.NoError(t, s.Close())
		s.setenv(t)
		s.keys.fault.Store(new(errors.New("connection refused")))
		failsWith(t, 5, "unreachable", "backups validate rooms.db")
		assert.Regexp(t, "not checked completely.*connection refused", exits(t, 0, "restore new.db"))
	})
}

// Records that were compacted without an archive, and purged machines, are not missing.
func TestExternal_RemovedOnPurpose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		s := site{data: newBucket(t, "data")}
		o := savepoint.Options{}
		o.Backup.Target = s.data
		for _, o.Archive = range []archive.Archive{nil, archive.Dir("rooms.db.archive")} {
			s.open(t, o)
			for _, id := range []string{"ann", "bob"} {
				s.play(t, id, 2)
				_, err := s.rooms.Compact(t.Context(), id, savepoint.Point{})
				require.NoError(t, err)
			}
			require.NoError(t, errors.Join(s.rooms.Purge(t.Context(), "bob"), s.Close()))
			assert.NotContains(t, exits(t, 0, "backups validate rooms.db -from "+s.data.dir), "savepoint:")
		}
	})
}

// A purge deletes a key and segments before the backup contains it.
func TestExternal_PurgedMeanwhile(t *testing.T) {
	t.Run("by the command", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, savepoint.Options{})
			require.NoError(t, s.Close())
			s.setenv(t)
			exits(t, 0, "purge rooms.db bob -yes")
			exits(t, 0, "backups validate rooms.db")
		})
	})
	t.Run("by a server that is out of reach", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, savepoint.Options{})
			s.setenv(t)
			time.Sleep(5 * time.Second)
			require.NoError(t, s.rooms.Purge(t.Context(), "bob"))
			s.keys.lose(t, "ann")
			said := exits(t, 1, "backups validate elsewhere.db")
			assert.Contains(t, said, "room/ann")
			assert.NotContains(t, said, "room/bob")
		})
	})
	t.Run("by a server with a socket", func(t *testing.T) {
		long.SkipOnWindows(t, "the admin socket")
		s := newSite(t, savepoint.Options{Admin: true})
		s.setenv(t)
		require.Eventually(t, func() bool { c := s.Stats().Continuous; return !c.Incomplete && c.Waiting == 0 }, time.Minute, time.Millisecond)
		require.NoError(t, s.rooms.Purge(t.Context(), "bob"))
		exits(t, 0, "check rooms.db")
		s.keys.lose(t, "ann")
		said := exits(t, 1, "backups validate rooms.db")
		assert.Contains(t, said, "room/ann")
		assert.NotContains(t, said, "room/bob")
	})
}
