package keystore_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/keystore"
)

// TestDir stores, replaces and deletes keys. A deleted key cannot be read even through a file that
// is still open, and only the owner can read the keys.
func TestDir(t *testing.T) {
	root := filepath.Join(t.TempDir(), "keys")
	s, ctx := keystore.Dir(root), t.Context()
	_, err := s.Get(ctx, "game/0a/g-1")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, s.Delete(ctx, "game/0a/g-1"))
	require.NoError(t, s.Put(ctx, "game/0a/g-1", []byte("one")))
	require.NoError(t, s.Put(ctx, "game/0a/g-1", []byte("secret")))
	require.NoError(t, s.Put(ctx, "game/0a/g-2", []byte("two")))
	b, err := s.Get(ctx, "game/0a/g-1")
	require.NoError(t, err)
	assert.Equal(t, "secret", string(b))

	file := filepath.Join(root, "game", "0a", "g-1")
	if runtime.GOOS != "windows" {
		for _, path := range []string{root, file} {
			info, err := os.Stat(path)
			require.NoError(t, err)
			assert.Zero(t, info.Mode().Perm()&0o077, path)
		}
		kept, err := os.Open(file)
		require.NoError(t, err)
		defer kept.Close()
		require.NoError(t, s.Delete(ctx, "game/0a/g-1"))
		left := make([]byte, 6)
		_, err = kept.ReadAt(left, 0)
		require.NoError(t, err)
		assert.Equal(t, make([]byte, 6), left)
		_, err = s.Get(ctx, "game/0a/g-1")
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
	_, err = s.Get(ctx, "game/0a/g-2")
	require.NoError(t, err)
	for _, name := range []string{"", "../x", "/x", "a/.new-x"} {
		require.Error(t, s.Put(ctx, name, nil), name)
	}
}
