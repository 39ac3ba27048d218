package bolt

import (
	"bytes"
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// TestMemtable_Copies checks that data read from the memtable stays valid after a checkpoint has
// released the groups' memory. If it were not copied, the process would crash here.
func TestMemtable_Copies(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
	require.NoError(t, commitSteps(e, stepOf(writeOf("a", 0, 3, 0))))
	latest, ok := e.memtable.latest("a")
	require.True(t, ok)
	found := [][]byte{latest.write, e.memtable.latestOf([]string{"a"}, nil)[0].write,
		e.memtable.entriesAfter(0, 9)[0].payload, e.memtable.entriesBefore(engine.All, 9)[0].payload, e.memtable.all()[0].payload}
	var want [][]byte
	for _, b := range found {
		want = append(want, bytes.Clone(b))
	}
	require.NoError(t, makeCheckpoint(e, nil))
	require.Equal(t, want, found)
}

// TestCheckpointParts_Memory: a checkpoint in parts has no list of all events, which would take 136
// bytes for each.
func TestCheckpointParts_Memory(t *testing.T) {
	const machines, events = 50, 50_000
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 16 << 20, partMachines: 10})
	for m := range machines {
		require.NoError(t, commitSteps(e, stepOf(writeOf(fmt.Sprint("m", m), 0, events/machines))))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.NoError(t, e.journal.checkpointInParts())
	runtime.ReadMemStats(&after)
	t.Logf("%d bytes an event", (after.TotalAlloc-before.TotalAlloc)/events)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(events*200))
}
