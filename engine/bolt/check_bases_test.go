package bolt

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// writesNearCorruptCopies corrupts one leaf of the copies of the base snapshots. Each machine has a
// base at seq 1 and another snapshot at seq 2. For each machine, it commits one write to a new copy
// of that file. It returns the machines whose write was rejected, and those whose write was
// accepted but fails the checkpoint.
func writesNearCorruptCopies(t *testing.T, next func(machine string) engine.Write) (rejected, stuck []int) {
	const machines = 24
	c := deferred(64 << 10)
	c.logger = slog.New(slog.DiscardHandler)
	rng := rand.New(rand.NewPCG(1, 1))
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), withFixedLayout(c))
	require.NoError(t, err)
	var steps []engine.Step
	for i := range machines {
		w := writeOf(machineName(i), 0, 2, 1, 2)
		base := record.Snapshot{Kind: "k", ID: w.Machine, Seq: 1, Pinned: true, State: noise(rng, recordedPage/5)}
		w.Snapshots[0].Bytes = base.Append(nil, w.Machine)
		steps = append(steps, stepOf(w))
	}
	require.NoError(t, commitSteps(e, steps...))
	require.NoError(t, makeCheckpoint(e, func(*txn) error { return nil }))
	var root uint64
	require.NoError(t, e.view(func(tx *txn) error { root = tx.bases.root(); return nil }))
	require.NoError(t, e.Close())
	healthy, err := os.ReadFile(e.path)
	require.NoError(t, err)

	file := bytes.Clone(healthy)
	value := append(appendValueKey(nil, machines/2, 1), "SvPt"...)
	for _, p := range pointers.Find(healthy).Pointers {
		page := file[int(p.To)*recordedPage:][:recordedPage]
		if slices.Contains(p.Above, root) && binary.NativeEndian.Uint16(page[8:]) == 2 && bytes.Contains(page, value) {
			page[16+8] ^= 0xf4 // the length of its first key
		}
	}
	require.False(t, bytes.Equal(healthy, file))
	for i := range machines {
		e, err := openWith(write(t, file), c)
		require.NoError(t, err)
		<-e.checks.heads.ended
		if err := commitSteps(e, stepOf(next(machineName(i)))); err != nil {
			require.ErrorIs(t, err, engine.ErrCorrupt)
			rejected = append(rejected, i)
		} else if makeCheckpoint(e, func(*txn) error { return nil }) != nil {
			stuck = append(stuck, i)
		}
		_ = e.Close() // It fails if the checkpoint has.
	}
	t.Logf("rejected %v, stuck %v", rejected, stuck)
	return rejected, stuck
}

// The checkpoint of a write without snapshots does not read the copies of the bases, so a corrupt
// leaf among them is no reason to reject it.
func TestProveEnds_EventsNeedNoBases(t *testing.T) {
	rejected, stuck := writesNearCorruptCopies(t, func(machine string) engine.Write { return writeOf(machine, 2, 1) })
	assert.Empty(t, rejected)
	assert.Empty(t, stuck)
}
