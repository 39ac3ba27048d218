package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func names(t *testing.T, dir string) (out []string) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

// TestWrite makes the write and each sync fail in turn. The file must be either unchanged or
// completely written, and no temporary file may remain. Remove must also delete the temporary file
// that a crashed Write left behind, but not one that belongs to a different name.
func TestWrite(t *testing.T) {
	defer func() { Sync = (*os.File).Sync }()
	dir := filepath.Join(t.TempDir(), "a", "b")
	path := filepath.Join(dir, "game-1")
	text := func(s string) func(io.Writer) error {
		return func(w io.Writer) error { _, err := io.WriteString(w, s); return err }
	}
	require.NoError(t, Write(path, text("old")))
	bad := errors.New("no")
	require.ErrorIs(t, Write(path, func(w io.Writer) error { return errors.Join(text("new")(w), bad) }), bad)
	for n := range 2 {
		calls := 0
		Sync = func(*os.File) error {
			if calls++; calls == n+1 {
				return bad
			}
			return nil
		}
		require.ErrorIs(t, Write(path, text("new")), bad)
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.Equal(t, []string{"old", "new"}[n], string(b))
		assert.Equal(t, []string{"game-1"}, names(t, dir))
	}
	Sync = (*os.File).Sync
	for _, left := range []string{".new-game-1-123", ".new-game-12-123", "game-12"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, left), nil, 0o600))
	}
	require.NoError(t, Remove(path))
	assert.Equal(t, []string{".new-game-12-123", "game-12"}, names(t, dir))
	require.NoError(t, Remove(path), "a second time")
	require.NoError(t, Remove(filepath.Join(dir, "none", "x")))
}

// TestRename checks that Rename never replaces an existing file.
func TestRename(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	require.NoError(t, os.WriteFile(from, []byte("new"), 0o600))
	require.NoError(t, Rename(from, to))
	require.ErrorIs(t, Rename(from, to), fs.ErrExist)
	b, err := os.ReadFile(to)
	require.NoError(t, err)
	assert.Equal(t, "new", string(b))
	require.ErrorIs(t, Rename(filepath.Join(dir, "none"), filepath.Join(dir, "other")), fs.ErrNotExist)
}
