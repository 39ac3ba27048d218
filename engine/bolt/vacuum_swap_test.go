package bolt

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// TestVacuum_WritingStopsMeanwhile checks that a file is not replaced after a failed write, when
// what is read from it may differ from what the disk has.
func TestVacuum_WritingStopsMeanwhile(t *testing.T) {
	needsReplace(t)
	path := filepath.Join(t.TempDir(), "game.db")
	e := openAt(t, path, config{})
	commitBolt(t, e, writeOf("a", 0, 3))
	before, err := os.Stat(path)
	require.NoError(t, err)
	e.opt.seams.commit = func(tx *buckets.Tx) error { // of the new file
		e.halt(errJournalDisk)
		return tx.Commit()
	}
	_, err = e.Vacuum(t.Context(), 0)
	assert.ErrorIs(t, err, engine.ErrStopped)
	after, err := os.Stat(path)
	require.NoError(t, err)
	assert.True(t, os.SameFile(before, after), "the file was replaced")
}

// TestVacuum_SecondSwapHasTheLastWrites vacuums a file with a corrupt value, which takes two
// attempts to swap. The second one must copy the writes that the first has rolled back. Otherwise
// such a file could not be vacuumed under load, and would keep the bytes of purged machines.
func TestVacuum_SecondSwapHasTheLastWrites(t *testing.T) {
	needsReplace(t)
	synctest.Test(t, func(t *testing.T) { // No time passes, so the vacuum never slows the writer down.
		e, err := openWith(filepath.Join(t.TempDir(), "game.db"), config{})
		require.NoError(t, err)
		defer e.Close()
		commitBolt(t, e, writeOf("corrupt", 0, 1))
		changeHeads(t, e, func(heads *bbolt.Bucket) error {
			v := bytes.Clone(heads.Get([]byte("corrupt")))
			v[format.HeaderLen-1] ^= 1
			return heads.Put([]byte("corrupt"), v)
		})
		seq := uint64(0)
		e.opt.seams.commit = func(tx *buckets.Tx) error {
			if e.writing.TryLock() { // Write during each commit of the new file, until writers are paused.
				e.writing.Unlock()
				commitBolt(t, e, writeOf("a", seq, 1))
				seq++
			}
			return tx.Commit()
		}
		_, err = e.Vacuum(t.Context(), 0)
		require.NoError(t, err)
		h, err := e.Load(t.Context(), "a", everything, func(it engine.Item) error { return it.Err })
		require.NoError(t, err)
		assert.Equal(t, seq, h.Seq)
	})
}
