//go:build slow

package bolt

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func commitLarge(e *Engine, m string, seq uint64, n int) error {
	w := writeOf(m, seq, 1)
	w.Events[0].Bytes = noise(rand.New(rand.NewPCG(seq, 1)), n)
	return commitSteps(e, stepOf(w))
}

func TestLargeGroup_Rejected(t *testing.T) {
	e, err := Open(filepath.Join(t.TempDir(), "t.db"), nil)
	require.NoError(t, err)
	defer e.Close()
	for range 3 {
		require.Error(t, commitLarge(e, "a", 5, 3<<20))
	}
	require.Equal(t, 1<<20, int(journalSize(e)))
}

func TestLargeGroup_RejectedOnFullDisk(t *testing.T) {
	var full atomic.Bool
	o := config{journalBytes: 1 << 20, journalMaxBytes: 40 << 20}
	o.seams.allocate = func(*os.File, int64, int64) error {
		if full.Load() {
			return syscall.ENOSPC
		}
		return nil
	}
	e := openAt(t, filepath.Join(t.TempDir(), "t.db"), o)
	full.Store(true)
	require.ErrorIs(t, commitLarge(e, "a", 0, 1<<20), engine.ErrDiskFull)
	full.Store(false)
	require.NoError(t, commitLarge(e, "a", 0, 1<<20))
	require.Greater(t, journalSize(e), int64(1<<20))
}

// A disk without preallocation that holds 14 MiB of pages.
func TestLargeGroup_LeftoverPieces(t *testing.T) {
	o := config{journalBytes: 4 << 20, journalMaxBytes: 40 << 20}
	o.seams.allocate = func(*os.File, int64, int64) error { return syscall.EOPNOTSUPP }
	o.seams.commit = func(tx *buckets.Tx) error {
		root, there := tx.JournalRoot()
		s := tx.Bolt.Bucket(buckets.Spare)
		addsFifthPiece := s != nil && s.Bucket(buckets.Journal).Bucket([]byte("04")) != nil
		addsLargeJournal := there && root == 0 && tx.Bolt.Size() > 4<<20
		if addsFifthPiece || addsLargeJournal {
			return diskFull(tx)
		}
		return tx.Commit()
	}
	e := openAt(t, filepath.Join(t.TempDir(), "t.db"), o)
	require.NoError(t, commitLarge(e, "b", 0, 600<<10))
	busy(t, e, 0, 10)
	require.NoError(t, e.journal.checkpoint(nil))
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		assert.True(t, tx.Bolt.Bucket(buckets.Spare) == nil, "pieces remain")
		return nil
	}))
}

// The disk becomes full in the transaction that switches to the larger journal.
func TestLargeGroup_SwitchOnFullDisk(t *testing.T) {
	var opened atomic.Pointer[ring.Ring]
	o := config{journalBytes: 1 << 20, journalMaxBytes: 40 << 20}
	o.seams.commit = func(tx *buckets.Tx) error {
		if root, _ := tx.JournalRoot(); opened.Load() != nil && root != opened.Load().Root {
			return diskFull(tx)
		}
		return tx.Commit()
	}
	e := openAt(t, filepath.Join(t.TempDir(), "t.db"), o)
	opened.Store(new(e.journal.place))
	require.NoError(t, commitLarge(e, "b", 0, 600<<10))
	assert.EqualValues(t, 1<<20, journalSize(e))
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		assert.True(t, tx.Bolt.Bucket(buckets.Spare) == nil, "pieces remain")
		return nil
	}))
	busy(t, e, 0, 10)
}

// The pauses between pieces are for other commits, which cannot run while the committer waits.
func TestLargeGroup_NoPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openAt(t, filepath.Join(t.TempDir(), "t.db"), config{journalBytes: 1 << 20, journalMaxBytes: 40 << 20})
		start := time.Now()
		require.NoError(t, commitLarge(e, "a", 0, 600<<10))
		assert.Greater(t, journalSize(e), int64(1<<20))
		assert.Zero(t, time.Since(start))
	})
}

// A journal that is replaced during a copy keeps its size, and the size of its segments.
func TestPieceSizes_SameJournal(t *testing.T) {
	o := config{journalPiece: journalPiece}
	for size := int64(1); size < 2*maxJournal; size += size/7 + 1 {
		segment, segments := o.segmentSize(size)
		next, each, n := o.pieceSizes(segment*segments, segment)
		require.Equal(t, []int64{segment, segments}, []int64{next, each * n}, "a journal of %d bytes", size)
		require.LessOrEqual(t, n, int64(mostPieces))
	}
}

// Segments of 3 MiB make a journal of 39 MiB, which is as close to the maximum as it can get.
func TestLargeGroup_GrowthEnds(t *testing.T) {
	long.Sweep(t)
	e := openAt(t, filepath.Join(t.TempDir(), "t.db"), config{journalBytes: 6 << 20, journalMaxBytes: 40 << 20})
	require.NoError(t, commitLarge(e, "b", 0, 1<<20))
	growTo(t, e, 40<<20)
	require.EqualValues(t, 39<<20, journalSize(e))
	assert.False(t, e.journal.grows())
}

func growTo(t *testing.T, e *Engine, size int64) {
	e.journal.targetSize.Store(size)
	e.writing.Lock()
	defer e.writing.Unlock()
	e.journal.awaitLarger()
	require.NoError(t, e.writableErr())
}

func TestLargeGroup_OneAttemptOnFullDisk(t *testing.T) {
	var full atomic.Bool
	var attempts atomic.Int64
	o := config{journalBytes: 4 << 20, journalMaxBytes: 16 << 20}
	o.seams.commit = func(tx *buckets.Tx) error {
		if full.Load() && tx.Bolt.Bucket(buckets.Spare) != nil {
			attempts.Add(1)
			return diskFull(tx)
		}
		return tx.Commit()
	}
	e := openAt(t, filepath.Join(t.TempDir(), "t.db"), o)
	growTo(t, e, 16<<20)
	full.Store(true)
	for seq := range uint64(3) {
		require.NoError(t, commitLarge(e, "a", seq, 1100<<10))
	}
	assert.EqualValues(t, 1, attempts.Load())
}
