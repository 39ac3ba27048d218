package bolt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// purgedFile returns an engine that has purged its only machine.
func purgedFile(t *testing.T) *Engine {
	e, err := Open(filepath.Join(t.TempDir(), "games.db"), nil)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, e.Close()) })
	out := make([]engine.Result, 2)
	require.NoError(t, e.Commit(t.Context(), []engine.Step{
		{Writes: []engine.Write{{Machine: "a", Seq: 1, Events: []engine.Event{{Bytes: []byte("text")}}}}},
		{Writes: []engine.Write{{Machine: "a", Expect: 1, Purge: true}}},
	}, out))
	require.NoError(t, out[1].Err)
	return e
}

func TestVacuumIfOwed_KeepsExtendedAttributes(t *testing.T) {
	e := purgedFile(t)
	if err := unix.Setxattr(e.path, "user.note", []byte("x"), 0); err != nil {
		t.Skip("the file system has no extended attributes:", err)
	}
	replaced, err := vacuumIfOwed(t.Context(), e, 0)
	require.NoError(t, err)
	require.True(t, replaced)
	value := make([]byte, 1)
	_, err = unix.Getxattr(e.path, "user.note", value)
	require.NoError(t, err)
	assert.Equal(t, "x", string(value))
}

// An earlier release purges without the note.
func TestVacuumIfOwed_PurgeOfAnEarlierRelease(t *testing.T) {
	e := purgedFile(t)
	require.NoError(t, e.SetNote(t.Context(), layout.CleanupNote, nil))
	require.NoError(t, e.Close())
	for _, want := range []bool{true, false} {
		e, err := Open(e.path, nil)
		require.NoError(t, err)
		replaced, err := vacuumIfOwed(t.Context(), e, 0)
		require.NoError(t, err)
		assert.Equal(t, want, replaced)
		require.NoError(t, e.Close())
	}
}
