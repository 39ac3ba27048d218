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
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// A write near a corrupt leaf of events or snapshots is either rejected before it is in the journal,
// or can be checkpointed.
func TestProveEnds_AcceptedWritesCheckpoint(t *testing.T) {
	const machines = 30
	c := deferred(64 << 10)
	c.logger = slog.New(slog.DiscardHandler)
	rng := rand.New(rand.NewPCG(1, 1))
	move := func(i int, seq uint64) engine.Step {
		w := writeOf(machineName(i), seq, 1)
		w.Events[0].Bytes = noise(rng, recordedPage/5)
		base := record.Snapshot{Kind: "k", ID: w.Machine, Seq: w.Seq, Pinned: true, State: noise(rng, recordedPage/5)}
		w.Snapshots = []engine.Snapshot{{Seq: w.Seq, Bytes: base.Append(nil, w.Machine)}}
		return stepOf(w)
	}
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), withFixedLayout(c))
	require.NoError(t, err)
	var steps []engine.Step
	for i := range machines {
		steps = append(steps, move(i, 0))
	}
	require.NoError(t, commitSteps(e, steps...))
	roots := map[string]uint64{}
	require.NoError(t, makeCheckpoint(e, func(*buckets.Tx) error { return nil }))
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		for _, b := range []*buckets.Tree{&tx.Events, &tx.Snapshots} {
			roots[string(b.Name)] = b.Root()
		}
		return nil
	}))
	require.NoError(t, e.Close())
	healthy, err := os.ReadFile(e.path)
	require.NoError(t, err)

	for name, root := range roots {
		t.Run(name, func(t *testing.T) {
			file := withCorruptLeaf(t, healthy, root, machines/2)
			_, stuck := tryEachMachine(t, file, c, machines, func(i int) engine.Step { return move(i, 1) })
			assert.Empty(t, stuck, "machines whose accepted write fails the checkpoint")
		})
	}
}

// The checkpoint of a write without snapshots does not read the copies of the bases, so a corrupt
// leaf among them is no reason to reject it.
func TestProveEnds_EventsNeedNoBases(t *testing.T) {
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
	require.NoError(t, makeCheckpoint(e, func(*buckets.Tx) error { return nil }))
	var root uint64
	require.NoError(t, e.view(func(tx *buckets.Tx) error { root = tx.Bases.Root(); return nil }))
	require.NoError(t, e.Close())
	healthy, err := os.ReadFile(e.path)
	require.NoError(t, err)

	file := withCorruptLeaf(t, healthy, root, machines/2)
	rejected, stuck := tryEachMachine(t, file, c, machines, func(i int) engine.Step { return stepOf(writeOf(machineName(i), 2, 1)) })
	assert.Empty(t, rejected)
	assert.Empty(t, stuck)
}

// withCorruptLeaf returns a copy of a file. In the tree with the given root, the leaf with the first
// value of the machine with the given number is corrupt.
func withCorruptLeaf(t *testing.T, healthy []byte, root, number uint64) []byte {
	file := bytes.Clone(healthy)
	value := append(buckets.AppendValueKey(nil, number, 1), "SvPt"...)
	for _, p := range pointers.Find(healthy).Pointers {
		page := file[int(p.To)*recordedPage:][:recordedPage]
		if slices.Contains(p.Above, root) && binary.NativeEndian.Uint16(page[8:]) == 2 && bytes.Contains(page, value) {
			page[16+8] ^= 0xf4 // the length of its first key
		}
	}
	require.False(t, bytes.Equal(healthy, file))
	return file
}

// tryEachMachine commits one step for each machine, each to a new copy of the file. It returns the
// machines whose step was rejected, and those whose step was accepted but fails the checkpoint.
func tryEachMachine(t *testing.T, file []byte, c config, machines int, step func(i int) engine.Step) (rejected, stuck []int) {
	for i := range machines {
		e, err := openWith(write(t, file), c)
		require.NoError(t, err)
		require.NotNil(t, e.journal)
		<-e.checks.heads.ended
		if err := commitSteps(e, step(i)); err != nil {
			assert.ErrorIs(t, err, engine.ErrCorrupt)
			assert.ErrorIs(t, err, engine.ErrNothingStored)
			rejected = append(rejected, i)
		} else if makeCheckpoint(e, func(*buckets.Tx) error { return nil }) != nil {
			stuck = append(stuck, i)
		}
		_ = e.Close() // It fails if the checkpoint has.
	}
	return rejected, stuck
}
