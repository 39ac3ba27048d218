//go:build slow

package bolt

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// However fast a journal fills, only a lasting load makes it larger than smallJournal.
func TestJournal_BurstStaysSmall(t *testing.T) {
	long.Sweep(t)
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: smallJournal})
	var steps []engine.Step
	for m := range smallContent / diskspace.BytesOfMachine {
		steps = append(steps, stepOf(writeOf(machineName(m), 0, 1)))
		if len(steps) == 100 {
			require.NoError(t, commitSteps(e, steps...))
			steps = nil
		}
	}
	j := e.journal
	require.Positive(t, j.written.Load())
	require.Zero(t, j.sizeFor(time.Second))
	j.written.Add(burstBlocks)
	require.GreaterOrEqual(t, j.sizeFor(time.Second), int64(lastJournal))
}
