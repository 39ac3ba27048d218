//go:build unix

package atomicfile

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestBelong checks that what root creates in another user's directory is owned by that user.
func TestBelong(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const user, group = 12345, 23456
	dir := t.TempDir()
	require.NoError(t, os.Chown(dir, user, group))
	text := func(w io.Writer) error { _, err := io.WriteString(w, "text"); return err }
	require.NoError(t, Write(filepath.Join(dir, "a", "b", "c"), text))
	other := filepath.Join(t.TempDir(), "restored")
	require.NoError(t, os.WriteFile(other, nil, 0o600))
	require.NoError(t, Rename(other, filepath.Join(dir, "restored")))
	n := 0
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := e.Info()
		require.NoError(t, err)
		s := info.Sys().(*syscall.Stat_t)
		assert.Equal(t, []uint32{user, group}, []uint32{s.Uid, s.Gid}, path)
		n++
		return nil
	}))
	require.Equal(t, 5, n)
}
