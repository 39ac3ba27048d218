package mirror_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/mirror"
)

// TestMirrors puts, replaces, gets and deletes values in each mirror of the package. A stored value
// is not affected if the caller later modifies its slice.
func TestMirrors(t *testing.T) {
	dir := t.TempDir()
	for name, m := range map[string]mirror.Mirror{"memory": mirror.Memory(1000), "directory": mirror.Dir(filepath.Join(dir, "new", "m"))} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			_, err := m.Get(ctx, "game/0a/g-1")
			require.ErrorIs(t, err, fs.ErrNotExist)
			require.NoError(t, m.Delete(ctx, "game/0a/g-1"))
			value := []byte("one")
			require.NoError(t, m.Put(ctx, "game/0a/g-1", value))
			value[0] = 'x'
			require.NoError(t, m.Put(ctx, "game/0a/g-2", []byte("two")))
			require.NoError(t, m.Put(ctx, "game/0a/g-2", []byte("three")))
			for name, want := range map[string]string{"game/0a/g-1": "one", "game/0a/g-2": "three"} {
				for range 2 {
					b, err := m.Get(ctx, name)
					require.NoError(t, err)
					assert.Equal(t, want, string(b))
					clear(b)
				}
			}
			require.NoError(t, m.Delete(ctx, "game/0a/g-1"))
			_, err = m.Get(ctx, "game/0a/g-1")
			require.ErrorIs(t, err, fs.ErrNotExist)
		})
	}
}

// TestDir_Names checks that names are rejected if they point outside the directory, or to a file
// that is being written.
func TestDir_Names(t *testing.T) {
	parent := t.TempDir()
	m := mirror.Dir(filepath.Join(parent, "m"))
	for _, name := range []string{"", "..", "../x", "/x", "a/../../x", "a/.new-x"} {
		require.ErrorContains(t, m.Put(t.Context(), name, nil), "inside the directory", name)
		require.Error(t, m.Delete(t.Context(), name))
		_, err := m.Get(t.Context(), name)
		require.Error(t, err)
	}
	entries, err := os.ReadDir(parent)
	require.NoError(t, err)
	assert.Empty(t, entries)
}

// TestMemory_Bounded fills a mirror of 1,000 bytes. The oldest values are evicted, and a value that
// is too large evicts no others.
func TestMemory_Bounded(t *testing.T) {
	m, ctx := mirror.Memory(1000), t.Context()
	has := func(name string) bool { _, err := m.Get(ctx, name); return err == nil }
	for _, name := range []string{"a", "b", "c", "a", "d"} {
		require.NoError(t, m.Put(ctx, name, bytes.Repeat([]byte{1}, 300)))
	}
	assert.Equal(t, []bool{true, false, true, true}, []bool{has("a"), has("b"), has("c"), has("d")})
	require.ErrorContains(t, m.Put(ctx, "a", make([]byte, 1000)), "1001 bytes")
	assert.Equal(t, []bool{false, false, true, true}, []bool{has("a"), has("b"), has("c"), has("d")}, "an outdated value is not kept")
}
