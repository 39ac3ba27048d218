package removal_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestRedact_Memory checks that a redaction holds little more than the stored bytes of the records
// that it does not change, even after it has searched and replayed them. It must not run in parallel
// with other tests.
func TestRedact_Memory(t *testing.T) {
	const moves = 10_000
	reachable := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // The second one empties the pools.
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for _, unrecorded := range []bool{false, true} {
		var atEnd func()
		kind := savepoint.Kind[counter.State]{
			Name:       "counter",
			Events:     savepoint.Events[counter.State]{"counted": counter.Counted{}},
			Unrecorded: unrecorded,
			Labels: func(s *counter.State) []string { // Redact calls it after its replay.
				if atEnd != nil && s.N == moves {
					atEnd()
				}
				return nil
			},
		}
		path, o := dbtest.NewPath(t), savepoint.Options{NoVerify: true}
		dbtest.WithKind(t, path, o, kind, func(s *savepoint.Store[counter.State]) {
			s.Go(t.Context(), "g", counter.Counted{By: 1, Note: "a secret"})
			for i := range moves - 1 {
				s.Go(t.Context(), "g", counter.Counted{By: 1}, savepoint.By("ann"), savepoint.Key(fmt.Sprint(i)))
			}
		})
		dbtest.WithKind(t, path, o, kind, func(s *savepoint.Store[counter.State]) {
			var held int64
			before := reachable()
			require.NoError(t, s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[counter.State]) error {
				r.Event = counter.Counted{By: 1}
				atEnd = func() { held = max(held, reachable()-before) }
				return nil
			}))
			assert.Positive(t, held)
			assert.Less(t, held/moves, int64(400), "bytes for each move; unrecorded: %v", unrecorded)
		})
	}
}
