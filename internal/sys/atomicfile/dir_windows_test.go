package atomicfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The directory is open in a way that lets its flush succeed, and does not hinder a rename.
func TestWindows_DirectoryIsFlushed(t *testing.T) {
	dir := t.TempDir()
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	require.NoError(t, os.WriteFile(from, nil, 0o600))
	require.NoError(t, InDirWith(dir, (*os.File).Sync, func() error { return os.Rename(from, to) }))
	assert.FileExists(t, to)
}

func TestWindows_FailedFlush(t *testing.T) {
	const errIODevice = syscall.Errno(1117)
	dir, err := openDir(t.TempDir())
	require.NoError(t, err)
	defer dir.Close()
	file, err := os.Create(filepath.Join(dir.Name(), "file"))
	require.NoError(t, err)
	defer file.Close()
	failed := func(err error) error { return &fs.PathError{Op: "sync", Err: err} }

	assert.True(t, cannotSyncDir(dir, failed(errInvalidFunction)))
	assert.True(t, cannotSyncDir(dir, failed(syscall.ERROR_ACCESS_DENIED)))
	assert.False(t, cannotSyncDir(dir, failed(errIODevice)))
	assert.False(t, cannotSyncDir(file, failed(errInvalidFunction)))
}
