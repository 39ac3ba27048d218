package write_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// A log without an index may be too long to read within the deadline of one move.
func TestKey_IndexIsBuiltAcrossDeadlines(t *testing.T) {
	const orders, perMove = 2000, 500
	var left atomic.Int64 // how many items a move may still read
	var expire atomic.Pointer[context.CancelFunc]
	e := faulty.NewMemory(faulty.KeepOpen(), faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
		yield := c.Yield
		c.Yield = func(it engine.Item) error {
			if left.Add(-1) == 0 {
				(*expire.Load())()
			}
			return yield(it)
		}
		return c.Run()
	}})
	at := dbtest.OnEngine(e)
	useTill(t, at, func(c till) { c.take(1, orders) })
	for _, name := range keyNotes(t, e) {
		require.NoError(t, e.SetNote(t.Context(), name, nil))
	}
	useTill(t, at, func(c till) {
		dbtest.Load(t, c.Store, "t")
		err := context.Canceled
		for i := 0; err != nil && i <= 2*orders/perMove; i++ {
			ctx, cancel := context.WithCancel(t.Context())
			expire.Store(&cancel)
			left.Store(perMove)
			_, err = c.Append(ctx, "t", tally.Added{N: 1}, orderKey(orders+1))
			cancel()
		}
		require.NoError(t, err)
		left.Store(0)
		c.repeat(1, orders+1, 1, 0)
	})
}
