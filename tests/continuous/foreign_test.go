//go:build slow

package continuous_test

import (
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
)

// TestPrune_ForeignObjects shares a backup's directories with objects of another program. They must
// neither be removed nor keep the backup from starting or from removing its own objects.
func TestPrune_ForeignObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, hash := t.TempDir(), strings.Repeat("ab", 32)
		write := func(name string) string {
			path, old := filepath.Join(dir, filepath.FromSlash(name)), time.Now().Add(-2*time.Hour)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, []byte("1999-01-01T00:00:00Z"), 0o600))
			require.NoError(t, os.Chtimes(path, old, old))
			return path
		}
		var foreign []string
		for _, name := range []string{
			"chunks/world-1/region-0-0.bin", "chunks/" + hash, "chunks/cd/" + hash, "chunks/ab/" + hash + ".png",
			"chunks/ab/abab", "chunks/EF/" + strings.Repeat("EF", 32), "chunks/x/ab/" + hash, "chunks/.new-map",
			"busy/1", "busy/table-7", "unedited/draft", "maps/a",
		} {
			foreign = append(foreign, write(name))
		}
		require.NoError(t, os.WriteFile(filepath.Join(dir, "busy", "players"), []byte("ann"), 0o600))
		target := backup.Dir(dir)
		_, err := backup.Restore(t.Context(), target, filepath.Join(t.TempDir(), "games.db"), backup.Moment{})
		require.ErrorIs(t, err, backup.ErrEmpty)

		foreign = append(foreign, write("generations/2024/start"))
		own := []string{write("chunks/ab/" + hash), write("busy/00000000000000ab"), write("chunks/ab/.new-" + hash + "-123")}
		g := openGames(t, filepath.Join(t.TempDir(), "games.db"), savepoint.Options{Backup: backup.Options{Target: target}})
		g.play(t, 3)
		g.stored(t)
		require.NoError(t, g.db.Close())
		pruned, err := backup.Prune(t.Context(), target, 1, 0)
		require.NoError(t, err)
		assert.False(t, pruned.Busy)
		for _, path := range foreign {
			assert.FileExists(t, path)
		}
		for _, path := range own {
			assert.NoFileExists(t, path)
		}
	})
}
