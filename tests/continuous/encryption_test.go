//go:build slow

package continuous_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
)

// TestRestore_Encrypted restores the backup of a database whose key was rotated. The backup cannot
// be read or restored without the keys.
func TestRestore_Encrypted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, ctx := t.TempDir(), t.Context()
		keys, path := filepath.Join(dir, "keys"), filepath.Join(dir, "games.db")
		key := func(id int) string { return fmt.Sprintf("%d %0*x\n", id, 2*encryption.SecretLen, id) }
		require.NoError(t, os.WriteFile(keys, []byte(key(1)), 0o600))
		require.NoError(t, os.Mkdir(filepath.Join(dir, "backup"), 0o700))
		g := openGames(t, path, savepoint.Options{Encryption: encryption.File(keys), Backup: backup.Options{Directory: filepath.Join(dir, "backup")}})
		g.stored(t) // the first full copy; later changes are in the log
		g.play(t, 20)
		require.NoError(t, os.WriteFile(keys, []byte(key(1)+key(2)), 0o600))
		_, err := g.db.Rekey(ctx)
		require.NoError(t, err)
		require.NoError(t, g.db.SaveFeedPos(ctx, "reader", 3))
		g.play(t, 20)
		want := g.contents(t)
		g.stored(t)
		require.NoError(t, g.db.Close())

		require.NoError(t, filepath.WalkDir(filepath.Join(dir, "backup"), func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			text, err := os.ReadFile(name)
			assert.False(t, bytes.Contains(expandSegment(text), []byte("move")), name)
			return err
		}))
		target := backup.Dir(filepath.Join(dir, "backup", "games.db"))
		_, err = backup.Restore(ctx, target, filepath.Join(dir, "without.db"), backup.Moment{})
		require.ErrorIs(t, err, encryption.ErrKey)
		restored := filepath.Join(dir, "restored.db")
		_, err = backup.Restore(ctx, target, restored, backup.Moment{}, encryption.File(keys))
		require.NoError(t, err)
		got := openGames(t, restored, savepoint.Options{Encryption: encryption.File(keys)})
		assert.Equal(t, want, got.contents(t))
		pos, err := got.db.FeedPos(ctx, "reader")
		require.NoError(t, err)
		assert.EqualValues(t, 3, pos)
	})
}
