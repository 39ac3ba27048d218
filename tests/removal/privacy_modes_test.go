//go:build unix

package removal_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/mirror"
)

type invitation struct{ Guests int }

type guestInvited struct{}

func (guestInvited) Apply(i *invitation, _ savepoint.Meta) error { i.Guests++; return nil }

// The names in archives and mirrors contain IDs, so no other user may list them.
func TestPrivacy_DirectoryModes(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "games.db")
	play := func(o *savepoint.Options, id string) {
		db, err := savepoint.Open(path, o)
		require.NoError(t, err)
		s, err := savepoint.Register(db, savepoint.Kind[invitation]{
			Name: "invitation", Events: savepoint.Events[invitation]{"invited": guestInvited{}}, Recorded: true,
		})
		require.NoError(t, err)
		_, err = s.Append(t.Context(), id, guestInvited{})
		require.NoError(t, err)
		_, err = s.Compact(t.Context(), id, savepoint.Latest())
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
	own := savepoint.Options{Retention: savepoint.RetentionPolicy{ArchiveAfter: 1 << 50}}
	play(&own, "a")
	require.NoError(t, os.Chmod(path+".archive", 0o755)) // as earlier releases have left it
	play(&own, "b")
	info, err := os.Stat(path + ".archive")
	require.NoError(t, err)
	assert.Zero(t, info.Mode().Perm()&0o007)

	elsewhere := t.TempDir()
	path = filepath.Join(elsewhere, "games.db")
	play(&savepoint.Options{
		Archive: archive.Dir(filepath.Join(elsewhere, "archive")),
		Mirrors: []mirror.Mirror{mirror.Dir(filepath.Join(elsewhere, "mirror"))},
	}, "c")
	for _, root := range []string{filepath.Join(dir, "games.db.archive", "invitation"), filepath.Join(elsewhere, "archive"), filepath.Join(elsewhere, "mirror")} {
		require.NoError(t, filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
			require.NoError(t, err)
			info, err := e.Info()
			require.NoError(t, err)
			assert.Zero(t, info.Mode().Perm()&0o077, name)
			return nil
		}))
	}
}
