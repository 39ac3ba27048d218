package bolt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/watch"
)

// changeHeads edits the stored heads of an open engine without its knowledge, as a faulty disk
// does.
func changeHeads(t *testing.T, e *Engine, fn func(heads *bbolt.Bucket) error) {
	t.Helper()
	require.NoError(t, withoutWrites(e, func() error {
		return e.handle.DB.Update(func(tx *bbolt.Tx) error { return fn(tx.Bucket(buckets.Machines)) })
	}))
	e.latest = watch.MetaPage{Path: e.path}
}

// TestCheckpoint_JournalFailsMeanwhile checks that a running checkpoint is not committed once the
// journal has failed (R6). After a failed sync, its own sync would prove nothing, and yet it would
// mark the journal's records as no longer needed.
func TestCheckpoint_JournalFailsMeanwhile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := openWith(path, journalConfigs["Small"])
	require.NoError(t, err)
	e.journal.checkpointer.stop()
	commitBolt(t, e, writeOf("a", 0, 1))
	err = makeCheckpoint(e, func(*buckets.Tx) error {
		e.halt(errJournalDisk) // as a failed append does
		return nil
	})
	assert.ErrorIs(t, err, engine.ErrNothingStored)
	require.NoError(t, e.Close())

	found := journalIn(t, path)
	assert.Zero(t, found.Checkpointed)
	commitBolt(t, openAt(t, path, journalConfigs["Small"]), writeOf("a", 1, 1))
}

// TestCheckpoint_FailedReplayStopsWriting removes a head that a group in the journal continues
// from. Once a purge has found that the journal cannot be stored, no further write may be
// acknowledged on the strength of that journal (R6).
func TestCheckpoint_FailedReplayStopsWriting(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
	require.NoError(t, err)
	defer e.Close()
	e.journal.checkpointer.stop()
	commitBolt(t, e, writeOf("lost", 0, 1), writeOf("purged", 0, 1))
	require.NoError(t, makeCheckpoint(e, nil))
	commitBolt(t, e, writeOf("lost", 1, 1))
	changeHeads(t, e, func(heads *bbolt.Bucket) error { return heads.Delete([]byte("lost")) })

	err = commitSteps(e, stepOf(engine.Write{Machine: "purged", Expect: 1, Purge: true}))
	require.ErrorContains(t, err, "does not continue from")
	assert.ErrorIs(t, commitSteps(e, stepOf(writeOf("new", 0, 1))), engine.ErrStopped)
}
