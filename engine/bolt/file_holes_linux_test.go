//go:build slow

package bolt

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/restored"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/test/sparse"
)

// sparseFile returns the path of a backup with machine m at seq 3, in which all blocks of zeros are
// holes, as cp leaves them. Most of the journal is such a hole.
func sparseFile(t *testing.T, o config) string {
	e := openAt(t, filepath.Join(t.TempDir(), "original.db"), o)
	commitBolt(t, e, writeOf("m", 0, 3, 0, 3))
	path := filepath.Join(t.TempDir(), "sparse.db")
	sparseBackup(t, e, path)
	return path
}

func sparseBackup(t *testing.T, e *Engine, path string) {
	if fieldOf(&e.reserve, "none").Bool() {
		t.Skip("it needs a file system that preallocates")
	}
	whole := filepath.Join(t.TempDir(), "backup.db")
	_, err := e.Backup(t.Context(), whole, engine.BackupOptions{})
	require.NoError(t, err)
	content, err := os.ReadFile(whole)
	require.NoError(t, err)
	require.NoError(t, sparse.WriteFile(path, content))
	require.Positive(t, missingBytes(t, path))
}

// missingBytes returns the number of a file's bytes that have no disk space.
func missingBytes(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return max(0, info.Size()-info.Sys().(*syscall.Stat_t).Blocks*512)
}

func TestOpen_FillsHoles(t *testing.T) {
	o := config{journalBytes: diskspace.MaxReserve + 1<<20}
	path := sparseFile(t, o)
	o.seams.allocate = func(f *os.File, from, to int64) error {
		assert.LessOrEqual(t, to-from, int64(diskspace.MaxReserve), "xfs would need that much free space")
		return system.Allocate(f, from, to)
	}
	assert.NotNil(t, openAt(t, path, o).journal)
	assert.Zero(t, missingBytes(t, path))
}

// The disk may fill up between a restore and the first Open.
func TestMarkRestored_FillsHoles(t *testing.T) {
	path := sparseFile(t, config{journalBytes: 1 << 20})
	require.NoError(t, restored.Mark(path, 0, 0, time.Now()))
	assert.Zero(t, missingBytes(t, path))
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

// The groups in such a journal are stored, although Open would otherwise append to them.
func TestOpen_HolesOnFullDiskAfterKill(t *testing.T) {
	o := config{journalBytes: 1 << 20, resumeBytes: 1}
	e, err := openWith(sparseFile(t, o), o)
	require.NoError(t, err)
	commitBolt(t, e, writeOf("m", 3, 1))
	killBolt(e)
	content, err := os.ReadFile(e.path)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "copy.db")
	require.NoError(t, sparse.WriteFile(path, content))

	o.seams.allocate = func(*os.File, int64, int64) error { return syscall.ENOSPC }
	e = openAt(t, path, o)
	assert.Nil(t, e.journal)
	require.NoError(t, commitSteps(e, removing("m", 4)["tombstone"]))
}

// Holes that do not fit must not take the space that moves need.
func TestOpen_HolesLargerThanFreeSpace(t *testing.T) {
	for journal, fits := range map[int64]bool{256 << 10: true, 3 << 20: false} {
		t.Run(fmt.Sprint(journal), func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mount("none", dir, "tmpfs", 0, "size=4m"); err != nil {
				t.Skip("root only: mounting a small disk: ", err)
			}
			t.Cleanup(func() { assert.NoError(t, syscall.Unmount(dir, 0)) })
			o := config{journalBytes: journal}
			original := openAt(t, sparseFile(t, config{journalBytes: 8 << 20}), o) // The old journal becomes free pages.
			path := filepath.Join(dir, "test.db")
			sparseBackup(t, original, path)
			require.Greater(t, missingBytes(t, path), int64(4<<20))

			e := openAt(t, path, o)
			commitBolt(t, e, writeOf("new", 0, 1))
			free, _ := system.DiskSpace(e.file)
			assert.Greater(t, free, int64(2<<20))
			require.Equal(t, fits, e.journal != nil)
			if fits {
				fill(t, filepath.Join(dir, "others"))
				require.NoError(t, commitSteps(e, stepOf(writeOf("new", 1, 1))), "the journal has its space")
				require.NoError(t, os.Remove(filepath.Join(dir, "others")))
			}
		})
	}
}
