package atomicfile

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTempDir checks that NewTempDir removes the directories of killed processes, and keeps those
// that are still locked. A directory without a lock file is kept for a day.
func TestTempDir(t *testing.T) {
	parent := t.TempDir()
	held, err := NewTempDir(parent)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(held.Path, "half"), make([]byte, 100), 0o600))
	killed, err := NewTempDir(parent)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(killed.Path, "half"), make([]byte, 100), 0o600))
	require.NoError(t, killed.lock.Close()) // as if the process had exited
	old := func(name string, age time.Duration) string {
		path := filepath.Join(parent, name)
		require.NoError(t, os.Mkdir(path, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(path, "backup.db"), nil, 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
		return path
	}
	young, stale := old(tempPrefix+"1", time.Hour), old(tempPrefix+"2", 25*time.Hour)
	mine := filepath.Join(parent, "games.db")
	require.NoError(t, os.WriteFile(mine, nil, 0o600))

	next, err := NewTempDir(parent)
	require.NoError(t, err)
	assert.NoDirExists(t, killed.Path)
	assert.NoDirExists(t, stale)
	assert.FileExists(t, filepath.Join(held.Path, "half"))
	assert.DirExists(t, young)
	require.NoError(t, next.Remove())
	require.NoError(t, held.Remove())
	require.NoError(t, os.RemoveAll(young))
	assert.Equal(t, []string{"games.db"}, names(t, parent))
	_, err = NewTempDir(filepath.Join(parent, "none"))
	assert.ErrorIs(t, err, os.ErrNotExist)
}
