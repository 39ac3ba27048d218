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
	require.NoError(t, makeCheckpoint(e, func(*txn) error { return nil }))
	require.NoError(t, e.view(func(tx *txn) error {
		for _, b := range []*tree{&tx.events, &tx.snapshots} {
			roots[string(b.name)] = b.root()
		}
		return nil
	}))
	require.NoError(t, e.Close())
	healthy, err := os.ReadFile(e.path)
	require.NoError(t, err)

	for name, root := range roots {
		t.Run(name, func(t *testing.T) {
			file := bytes.Clone(healthy)
			value := append(appendValueKey(nil, machines/2, 1), "SvPt"...)
			for _, p := range pointers.Find(healthy).Pointers {
				page := file[int(p.To)*recordedPage:][:recordedPage]
				if slices.Contains(p.Above, root) && binary.NativeEndian.Uint16(page[8:]) == 2 && bytes.Contains(page, value) {
					page[16+8] ^= 0xf4 // the length of its first key
				}
			}
			require.False(t, bytes.Equal(healthy, file))
			var stuck []int
			for i := range machines {
				e, err := openWith(write(t, file), c)
				require.NoError(t, err)
				require.NotNil(t, e.journal)
				<-e.checks.heads.ended
				if err := commitSteps(e, move(i, 1)); err != nil {
					assert.ErrorIs(t, err, engine.ErrNothingStored)
				} else if makeCheckpoint(e, func(*txn) error { return nil }) != nil {
					stuck = append(stuck, i)
				}
				_ = e.Close() // It fails if the checkpoint has.
			}
			assert.Empty(t, stuck, "machines whose accepted write fails the checkpoint")
		})
	}
}
