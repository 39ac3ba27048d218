package bolt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// TestJournal_Default checks that every system adds a journal to a file that has none, and that
// the file can go back and forth.
func TestJournal_Default(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	for seq, option := range []int64{-1, 0, -1, 0} {
		e, err := Open(path, &Options{Journal: option})
		require.NoError(t, err)
		assert.Equal(t, option == 0, e.journal != nil)
		commitBolt(t, e, writeOf("a", uint64(seq), 1))
		require.NoError(t, e.Close())
	}
}

func TestFittingMmap(t *testing.T) {
	for left, want := range map[int64]int{0: 0, 512 << 20: 0, 600 << 20: 32 << 20, 800 << 20: 128 << 20, 3 << 30: 1 << 30, 1 << 40: 1 << 30} {
		assert.Equal(t, want, fittingMmap(func(n int64) bool { return n <= left }), "%d bytes left", left)
	}
}

// TestReserve_FreeSpace checks that, without preallocation, a nearly full disk rejects steps that
// add data, accepts deletes, and accepts everything again once it has space.
func TestReserve_FreeSpace(t *testing.T) {
	var free atomic.Int64
	free.Store(1 << 30)
	o := config{journalBytes: 64 << 10}
	o.seams.allocate = func(*os.File, int64, int64) error { return errors.ErrUnsupported }
	o.seams.unreserved = func(*os.File) (int64, int64) { return free.Load(), 1 << 40 }
	e := openAt(t, filepath.Join(t.TempDir(), "game.db"), o)
	commitBolt(t, e, writeOf("a", 0, 1))
	large := writeOf("b", 0, 1)
	large.Events[0].Bytes = make([]byte, 2<<20) // On Windows, the file has room for less.

	free.Store(100 << 10)
	require.ErrorIs(t, commitSteps(e, stepOf(large)), engine.ErrDiskFull)
	commitBolt(t, e, engine.Write{Machine: "a", Expect: 1, Purge: true})
	free.Store(1 << 30)
	commitBolt(t, e, large)
}

// TestFault_FullAtRemap fails a commit as bbolt does on Windows if the file cannot grow. Nothing is
// stored, and writing stops, because bbolt has lost its map.
func TestFault_FullAtRemap(t *testing.T) {
	full := false
	var o config
	o.seams.commit = func(tx *txn) error {
		if !full {
			return tx.commit()
		}
		assert.NoError(t, tx.rollback())
		return fmt.Errorf("mmap allocate error: truncate: truncate game.db: %v", syscall.ENOSPC)
	}
	e, err := openWith(filepath.Join(t.TempDir(), "game.db"), o)
	require.NoError(t, err)
	defer e.Close()
	full = true
	err = commitSteps(e, stepOf(writeOf("a", 0, 1)))
	require.ErrorIs(t, err, engine.ErrDiskFull)
	require.ErrorIs(t, err, engine.ErrNothingStored)
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", 0, 1))), engine.ErrStopped)
}

type cachedJournal struct {
	journalFile
	cached *bool
}

func (f cachedJournal) UseCache() { *f.cached = true }

// TestJournal_LargeKernelPages checks that the journal gives up direct writes exactly if the
// kernel's pages are larger than the file's.
func TestJournal_LargeKernelPages(t *testing.T) {
	for _, factor := range []int{1, 4} {
		cached := false
		o := config{journalBytes: 64 << 10}
		o.seams.kernelPage = func() int { return factor * os.Getpagesize() }
		o.seams.journalFile = func(path string, same os.FileInfo) (journalFile, error) {
			f, err := openJournalFile(path, same)
			assert.Implements(t, (*interface{ UseCache() })(nil), f)
			return cachedJournal{f, &cached}, err
		}
		commitBolt(t, openAt(t, filepath.Join(t.TempDir(), "game.db"), o), writeOf("a", 0, 1))
		assert.Equal(t, factor > 1, cached)
	}
}
