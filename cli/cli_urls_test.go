//go:build slow

package cli_test

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestURL_Verbs(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	for name, urlOf := range map[string]func(*bucket) string{"file": (*bucket).fileURL, "registered": func(b *bucket) string { return b.url }} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, savepoint.Options{})
				require.NoError(t, s.Close())
				require.NoError(t, os.Remove("rooms.db"))
				data, keys := urlOf(s.data), urlOf(s.keys)
				s.data.pages.Store(0)
				assert.Contains(t, exits(t, 0, "backups ls rooms.db -from "+data), "full copy")
				assert.Contains(t, exits(t, 0, "backups validate rooms.db -from "+data+" -key-store "+keys), "0 problems")
				assert.Equal(t, name == "registered", s.data.pages.Load() > 0, "lists are paged")

				t.Setenv("BACKUP_URL", data)
				t.Setenv("KEY_STORE_URL", keys)
				before := s.data.names(t, "")
				for _, line := range []string{"show rooms.db ann", "purge rooms.db ann -yes", "vacuum rooms.db -yes"} {
					exits(t, 3, line)
					assert.NoFileExists(t, "rooms.db", "only restore restores")
				}
				assert.NotContains(t, exits(t, 0, "restore rooms.db"), "savepoint:")
				assert.Contains(t, exits(t, 0, "info rooms.db"), "in "+data)
				for _, line := range []string{"show rooms.db ann", "log rooms.db ann", "export rooms.db", "check rooms.db", "verify rooms.db", "salvage rooms.db new.db"} {
					assert.NotRegexp(t, "unread|not checked", exits(t, 0, line))
				}
				assert.Contains(t, exits(t, 0, "recover rooms.db ann -to 2 -yes"), "does not include this command's changes")
				assert.Contains(t, exits(t, 0, "compact rooms.db bob -undo"), "4 records moved")
				assert.Equal(t, before, s.data.names(t, ""), "no lease is taken, and no generation begins")

				exits(t, 0, "purge rooms.db bob -yes")
				assert.Empty(t, append(s.data.names(t, "bob"), s.keys.names(t, "bob")...))
				exits(t, 0, "compact rooms.db ann")
				assert.Len(t, s.data.names(t, "ann"), 1)
				assert.NoDirExists(t, "rooms.db.archive")
			})
		})
	}
}

// Until a server has moved it to the URL, the archive is the directory next to the file.
func TestURL_ArchiveNotMovedYet(t *testing.T) {
	t.Chdir(t.TempDir())
	var s site
	s.open(t, savepoint.Options{})
	s.play(t, "ann", 2)
	require.NoError(t, s.Close())
	exits(t, 0, "compact rooms.db ann")
	t.Setenv("BACKUP_URL", newBucket(t, "data").url)
	exits(t, 0, "check rooms.db")
	assert.Contains(t, exits(t, 0, "compact rooms.db ann -undo"), "2 records moved")
}

func TestURL_NeverAPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, savepoint.Options{})
		require.NoError(t, s.Close())
		for _, url := range []string{"s3://bucket/x", "s3:/bucket/x", "s3://id:hunter2/+@bucket/x", "s3:/id:hunter2@bucket", "nowhere://bucket/x?password=hunter2"} {
			for _, line := range []string{"import ", "import rooms.db ", "backup rooms.db ", "salvage rooms.db ", "bench ", "restore -from . ", "backups ls ",
				"keys rotate rooms.db -yes -keys ", "learn rooms.db -rules ", "ls rooms.db -config ", "import new.db -map "} {
				said := exits(t, 2, line+url)
				assert.Contains(t, said, "takes a path, not a URL")
				assert.NotContains(t, said, "hunter2")
			}
			for line, status := range map[string]int{"restore new.db -json -from ": 3, "purge rooms.db ann -yes -key-store ": 3, "restore new.db -to ": 2, "": 2, "ls rooms.db -": 2} {
				assert.NotContains(t, exits(t, status, line+url), "hunter2")
			}
		}
		entries, err := os.ReadDir(".")
		require.NoError(t, err)
		assert.Len(t, entries, 1)
		assert.Contains(t, exits(t, 3, "restore new.db -from s3://bucket/x"), "go install")
		assert.Contains(t, exits(t, 3, "show rooms.db https://example.com/a"), "not found: no machine", "an id may be a URL")
	})
}

// A server accepts a file that was restored by hand, and owns its keys and archive.
func TestURL_RestoredByHand(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	for line, elsewhere := range map[string]bool{"check rooms.db": true, "vacuum rooms.db -yes": true, "recover rooms.db ann -to 1 -yes": true} {
		t.Run(line, func(t *testing.T) {
			long.Sample(t, line == "vacuum rooms.db -yes" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				t.Chdir(t.TempDir())
				s := site{data: newBucket(t, "data"), keys: newBucket(t, "keys")}
				t.Setenv("BACKUP_URL", s.data.fileURL())
				t.Setenv("KEY_STORE_URL", s.keys.fileURL())
				o, err := savepoint.FromEnv(nil)
				require.NoError(t, err)
				s.open(t, *o)
				s.play(t, "ann", 2)
				s.play(t, "bob", 2)
				require.NoError(t, s.Close())
				exits(t, 0, "compact rooms.db bob")
				s.open(t, *o)
				require.NoError(t, s.Close())

				require.NoError(t, os.Remove("rooms.db"))
				if elsewhere {
					t.Chdir(t.TempDir())
				}
				exits(t, 0, "restore rooms.db")
				exits(t, 0, line)
				s.open(t, *o)
				s.play(t, "ann", 1)
				require.NoError(t, s.rooms.Purge(t.Context(), "bob"))
				require.NoError(t, s.Close())
				assert.Empty(t, append(s.data.names(t, "bob"), s.keys.names(t, "bob")...))
				assert.NotContains(t, exits(t, 0, "backups validate rooms.db"), "savepoint:")
			})
		})
	}
}
