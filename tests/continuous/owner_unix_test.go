//go:build unix

package continuous_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
)

// TestDir_Owner checks that a generation that root creates belongs to the owner of the directory.
func TestDir_Owner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change the owner of a file")
	}
	const user = 12345
	dir := t.TempDir()
	require.NoError(t, os.Chown(dir, user, user))
	require.NoError(t, backup.Dir(filepath.Join(dir, "games.db")).Put(t.Context(), "generation/start", nil))
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := e.Info()
		require.NoError(t, err)
		assert.EqualValues(t, user, info.Sys().(*syscall.Stat_t).Uid, path)
		return nil
	}))
}
