package bolt

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/sparse"
)

// sparseFile returns the path of a closed file with machine m at seq 3, in which all blocks of zeros
// are holes, as cp leaves them. Most of the journal is such a hole.
func sparseFile(t *testing.T, o config) string {
	e := openAt(t, filepath.Join(t.TempDir(), "original.db"), o)
	commitBolt(t, e, writeOf("m", 0, 3, 0, 3))
	require.NoError(t, e.Close())
	content, err := os.ReadFile(e.path)
	require.NoError(t, err)

	path := filepath.Join(t.TempDir(), "sparse.db")
	require.NoError(t, sparse.WriteFile(path, content))
	if unallocated(t, path) == 0 {
		t.Skip("it needs a file system with holes")
	}
	return path
}

// unallocated returns the number of a file's bytes that have no disk space.
func unallocated(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return max(0, info.Size()-info.Sys().(*syscall.Stat_t).Blocks*512)
}

func TestReserve_FillsHoles(t *testing.T) {
	o := config{journalBytes: maxReserve + 1<<20}
	path := sparseFile(t, o)
	o.seams.allocate = func(f *os.File, from, to int64) error {
		assert.LessOrEqual(t, to-from, int64(maxReserve), "xfs would need that much free space")
		return allocate(f, from, to)
	}
	if e := openAt(t, path, o); e.reserve.none {
		t.Skip("it needs a file system that preallocates")
	}
	assert.Zero(t, unallocated(t, path))
}

// The disk may fill up between a restore and the first Open.
func TestMarkRestored_FillsHoles(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 1 << 20})
	if e.reserve.none {
		t.Skip("it needs a file system that preallocates")
	}
	path := filepath.Join(t.TempDir(), "restored.db")
	_, err := e.Backup(t.Context(), path, engine.BackupOptions{})
	require.NoError(t, err)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, sparse.WriteFile(path, content))
	before := unallocated(t, path)

	require.NoError(t, MarkRestored(path, 0, 0))
	assert.Zero(t, unallocated(t, path), "of %d bytes", before)
}

// If the disk is too full to fill the holes, nothing may be written to the journal, where a lack of
// space would stop the engine.
func TestReserve_HolesOnFullDisk(t *testing.T) {
	o := config{journalBytes: 1 << 20}
	path := sparseFile(t, o)
	full := true
	o.seams.allocate = func(*os.File, int64, int64) error {
		if full {
			return syscall.ENOSPC
		}
		return nil
	}
	e := openAt(t, path, o)
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf("new", 0, 1))), engine.ErrDiskFull)
	require.NoError(t, commitSteps(e, removing("m", 3)["tombstone"]))
	assert.Zero(t, e.memtable.unstored(), "the delete went through the journal")

	full = false
	commitBolt(t, e, writeOf("new", 0, 1))
	assert.NotZero(t, e.memtable.unstored(), "the journal is not used again")
}
