//go:build slow

package bolt

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// TestJournal_Resumed checks that an Open that resumes a killed process's journal serves all of it
// immediately from memory, and accepts new steps. A second crash before the first checkpoint
// completes loses nothing, for a writer, a reader or a copy. The journal is not resumed twice,
// because it has at most two salts.
func TestJournal_Resumed(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 20)
	before := journalIn(t, path)
	o := journalConfigs["Small"]
	o.resumeBytes = 1
	var opened atomic.Bool
	checkpoint := make(chan struct{})
	o.seams.commit = func(tx *buckets.Tx) error {
		if opened.Load() {
			<-checkpoint
		}
		return tx.Commit()
	}
	o.seams.journalFile = func(path string, same os.FileInfo) (journalFile, error) {
		opened.Store(true)
		return openJournalFile(path, same)
	}
	e, err := openWith(path, o)
	require.NoError(t, err)
	require.True(t, e.report.Replay.Resumed)
	require.Equal(t, want, holds(t, e))
	size := e.counts.machines.Load()
	for i := range uint64(5) {
		require.NoError(t, commitSteps(e, stepOf(writeOf("m0", 8+i, 1))))
		require.NoError(t, commitSteps(e, stepOf(writeOf("new", i, 1))))
	}
	require.Equal(t, size+1, e.counts.machines.Load())
	want = holds(t, e)

	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	crashed := func() string {
		path := filepath.Join(t.TempDir(), "crashed.db")
		require.NoError(t, os.WriteFile(path, raw, 0o600))
		return path
	}
	after := journalIn(t, crashed())
	require.Equal(t, before.Checkpointed, after.Checkpointed, "nothing is in the buckets that was not")
	require.Equal(t, before.Salt.Own, after.Salt.Older)
	require.NotEqual(t, before.Salt.Own, after.Salt.Own)
	require.Equal(t, uint64(20), after.Salt.Until)
	for name, o := range map[string]config{"again": {journalBytes: 256 << 10, resumeBytes: 1}, "direct": {}, "reader": {readOnly: true}, "copy": {journalBytes: 256 << 10, adoptCopy: true}} {
		second, err := openWith(crashed(), o)
		require.NoError(t, err, name)
		require.Equal(t, want, holds(t, second), name)
		require.False(t, second.report.Replay.Resumed, name)
		require.NoError(t, second.Close(), name)
		checkBolt(t, second.path)
	}

	close(checkpoint)
	require.NoError(t, e.Close())
	checkBolt(t, path)
	last := journalIn(t, path)
	require.Equal(t, uint64(30), last.Checkpointed)
	require.Zero(t, last.Salt.Until, "older versions can read the state again")
	e = openAt(t, path, journalConfigs["Small"])
	require.Equal(t, want, holds(t, e))
}

// TestJournal_ResumedAgain checks that repeated crashes during the first checkpoint lose nothing.
func TestJournal_ResumedAgain(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 17)
	o := journalConfigs["Small"]
	o.resumeBytes = 1
	resumed := 0
	for i := range uint64(6) {
		e, err := openWith(path, o)
		require.NoError(t, err)
		require.Equal(t, want, holds(t, e))
		if e.report.Replay.Resumed {
			resumed++
		}
		require.NoError(t, commitSteps(e, stepOf(writeOf("again", i, 1))))
		want = holds(t, e)
		path = copyFile(t, e)
		killBolt(e)
	}
	require.Positive(t, resumed)
}
