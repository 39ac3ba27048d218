package journal

import (
	"maps"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestHandle_DSync checks that if Sync does nothing, the kernel syncs the writes to each of the
// handle's descriptors. Otherwise a power cut would lose acknowledged records.
func TestHandle_DSync(t *testing.T) {
	dir := t.TempDir()
	var fs syscall.Statfs_t
	require.NoError(t, syscall.Statfs(dir, &fs))
	// Treat the directory like ext4, even if it is in memory or in a container.
	kept := maps.Clone(dsyncKept)
	taken := maps.Clone(directTaken)
	t.Cleanup(func() { dsyncKept, directTaken = kept, taken })
	dsyncKept[int64(fs.Type)] = true
	directTaken[int64(fs.Type)] = true

	_, h := ringFile(t, dir, 1<<20, 1<<16)
	require.True(t, h.DSync())
	assert.NotZero(t, statusFlags(t, h.File)&syscall.O_DSYNC, "writes through the page cache")
	if h.direct == nil {
		t.Skip("the file system of TMPDIR does not support O_DIRECT")
	}
	assert.NotZero(t, statusFlags(t, h.direct)&syscall.O_DSYNC, "direct writes")
}

// statusFlags returns the flags with which the kernel has opened f.
func statusFlags(t *testing.T, f *os.File) uintptr {
	flags, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_GETFL, 0)
	require.Zero(t, errno, "fcntl: %v", errno)
	return flags
}
