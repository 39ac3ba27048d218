//go:build slow

package bolt

import (
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// A limit of 64 MiB leaves 4 MiB for the memtables of all files with the default journal.
func TestCheckpoint_FilesShareTheMemoryLimit(t *testing.T) {
	long.Sweep(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
	holding3MiB := func(journalMax int64) *Engine {
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 8 << 20, journalMaxBytes: journalMax})
		e.journal.checkpointer.stop()
		for seq := range uint64(12) {
			w := writeOf("a", seq, 1)
			w.Events[0].Bytes = make([]byte, 256<<10)
			commitBolt(t, e, w)
		}
		return e
	}
	first, fixed := holding3MiB(8<<20), holding3MiB(0)
	assert.False(t, first.journal.checkpointDue())

	second := holding3MiB(8 << 20)
	assert.True(t, first.journal.checkpointDue())
	assert.False(t, fixed.journal.checkpointDue())

	require.NoError(t, second.journal.checkpointInParts())
	assert.False(t, first.journal.checkpointDue(), "an empty memtable takes nothing")

	commitBolt(t, second, writeOf("b", 0, 1))
	commitBolt(t, second, engine.Write{Machine: "b", Expect: 1, Purge: true})
	assert.EqualValues(t, 4<<20, first.journal.claim.AtMost(8<<20), "a purge empties the memtable too")
}
