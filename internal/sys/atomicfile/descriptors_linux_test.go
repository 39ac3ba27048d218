package atomicfile

import (
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// forbidOpening makes every attempt to open a file fail, until allow is called.
func forbidOpening(t *testing.T) (allow func()) {
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	return func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }
}

// TestWrite_NoDescriptors runs out of descriptors while the file is being written.
func TestWrite_NoDescriptors(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game-1")
	var allow func()
	err := Write(path, func(io.Writer) error { allow = forbidOpening(t); return nil })
	allow()
	require.NoError(t, err)
	assert.FileExists(t, path)
}

// TestMkdir_NoDescriptors checks that a directory that cannot be made durable is not created,
// because the next Write would find it and not sync its parent.
func TestMkdir_NoDescriptors(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games")
	allow := forbidOpening(t)
	err := Mkdir(path)
	allow()
	require.ErrorIs(t, err, syscall.EMFILE)
	assert.NoDirExists(t, path)
}
