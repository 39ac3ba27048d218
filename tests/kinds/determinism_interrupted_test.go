package kinds_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// interruptingEngine returns an engine that counts down left at each load of snapshots or records.
// When it reaches 0, the engine calls during and ends that load with ErrChanged.
func interruptingEngine(left *atomic.Int64, during func()) engine.Engine {
	return faulty.New(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		head, err := c.Run()
		headOnly := !c.Want.Events && c.Want.Snapshot == engine.NoSnapshot
		if !headOnly && err == nil && left.Add(-1) == 0 {
			during()
			return engine.Head{}, engine.ErrChanged
		}
		return head, err
	}})
}

// A compaction that interrupts a Fork may make it fail, but must not bring back a mistake that
// Rebuild has corrected.
func TestChanged_ForkWhileCompacted(t *testing.T) {
	ctx := t.Context()
	defer ledger.Factor.Store(ledger.Factor.Load())
	for name, base := range map[string]uint64{"before the Rebuild": 5, "after the Rebuild": 8} {
		t.Run(name, func(t *testing.T) {
			for nth, failed := int64(1), true; failed; nth++ {
				var left atomic.Int64
				var s *savepoint.Store[ledger.State]
				e := interruptingEngine(&left, func() {
					_, err := s.Compact(ctx, "a", savepoint.AtSeq(base))
					assert.NoError(t, err)
				})
				db := dbtest.Open(t, "changing", &savepoint.Options{Engine: e, NoVerify: true})
				s, err := savepoint.Register(db, ledger.UnsteadyKind(-1))
				require.NoError(t, err)
				must := func(_ any, err error) {
					t.Helper()
					require.NoError(t, err)
				}
				play := func(moves int) {
					for range moves {
						must(s.Append(ctx, "a", ledger.Multiplied{N: 1}))
					}
				}
				ledger.Factor.Store(100) // the mistake
				play(3)
				must(s.Update(ctx, "a", func(m *savepoint.Machine[ledger.State]) error { return m.RevertTo(savepoint.AtSeq(2)) }))
				play(2)
				ledger.Factor.Store(1)
				must(s.Rebuild(ctx, "a", savepoint.RebuildOptions{}))
				play(2)

				left.Store(nth)
				_, err = s.Fork(ctx, "a", savepoint.AtSeq(4), "b")
				failed = left.Swap(0) <= 0
				if failed && errors.Is(err, savepoint.ErrCompacted) {
					continue
				}
				require.NoError(t, err)
				forked, err := s.Load(ctx, "b")
				require.NoError(t, err)
				assert.Equal(t, ledger.State{Sum: 2, Count: 2}, forked.Value, "load %d", nth)
			}
		})
	}
}

// An interrupted load must not make DB.States skip a stored state of an unregistered kind.
func TestChanged_StoredStatesAreComplete(t *testing.T) {
	var left atomic.Int64
	e := interruptingEngine(&left, func() {})
	s, err := savepoint.Register(dbtest.Open(t, "changing", &savepoint.Options{Engine: e, NoVerify: true}), ledger.Kind(4))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 1, 14)
	db := dbtest.Open(t, "changing", &savepoint.Options{Engine: e, NoVerify: true})
	states := func() (all []string) {
		for st, err := range db.States(t.Context(), "ledger", "a", savepoint.AtSeq(1)) {
			require.NoError(t, err)
			all = append(all, fmt.Sprint(st.Seq, ": ", st.Value["Count"]))
		}
		return all
	}
	want := states()
	for nth, failed := int64(1), true; failed; nth++ {
		left.Store(nth)
		assert.Equal(t, want, states(), "load %d", nth)
		failed = left.Swap(0) <= 0
	}
}
