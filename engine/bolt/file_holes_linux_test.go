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
	if missingBytes(t, path) == 0 {
		t.Skip("it needs a file system with holes")
	}
	return path
}

// missingBytes returns the number of a file's bytes that have no disk space.
func missingBytes(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return max(0, info.Size()-info.Sys().(*syscall.Stat_t).Blocks*512)
}

func TestOpen_FillsHoles(t *testing.T) {
	o := config{journalBytes: maxReserve + 1<<20}
	path := sparseFile(t, o)
	o.seams.allocate = func(f *os.File, from, to int64) error {
		assert.LessOrEqual(t, to-from, int64(maxReserve), "xfs would need that much free space")
		return allocate(f, from, to)
	}
	if e := openAt(t, path, o); e.reserve.none {
		t.Skip("it needs a file system that preallocates")
	}
	assert.Zero(t, missingBytes(t, path))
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
	before := missingBytes(t, path)

	require.NoError(t, MarkRestored(path, 0, 0))
	assert.Zero(t, missingBytes(t, path), "of %d bytes", before)
}

// If the disk is too full to fill the holes, nothing may be written to the journal, where a lack of
// space would stop the engine.
func TestOpen_HolesOnFullDisk(t *testing.T) {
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
	assert.Nil(t, e.journal)
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf("new", 0, 1))), engine.ErrDiskFull)
	require.NoError(t, commitSteps(e, removing("m", 3)["tombstone"]))

	full = false
	commitBolt(t, e, writeOf("new", 0, 1))
}

// Holes that do not fit must not take the space that moves need.
func TestOpen_HolesLargerThanFreeSpace(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(dir, 0)) })
	o := config{journalBytes: 256 << 10}
	original := openAt(t, sparseFile(t, config{journalBytes: 8 << 20}), o) // The old journal becomes free pages.
	path := filepath.Join(t.TempDir(), "copy.db")
	_, err := original.Backup(t.Context(), path, engine.BackupOptions{})
	require.NoError(t, err)
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	path = filepath.Join(dir, "test.db")
	require.NoError(t, sparse.WriteFile(path, content))
	require.Greater(t, missingBytes(t, path), int64(4<<20))

	e := openAt(t, path, o)
	commitBolt(t, e, writeOf("new", 0, 1))
	free, _ := diskSpace(e.file)
	assert.Greater(t, free, int64(2<<20))

	fill(t, filepath.Join(dir, "others"))
	require.NoError(t, commitSteps(e, stepOf(writeOf("new", 1, 1))), "the journal has its space")
	require.NoError(t, os.Remove(filepath.Join(dir, "others")))
}
