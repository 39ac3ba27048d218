package kinds_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A checkpoint can end a long load of snapshots with ErrChanged even while the machine is locked.
// Each such load fails in turn, and no call may pass the error on.
func TestChanged_WhileLocked(t *testing.T) {
	ctx := t.Context()
	for nth, failed := int64(1), true; failed; nth++ {
		var left atomic.Int64
		e := faulty.New(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
			head, err := c.Run()
			if c.Want.Snapshot != engine.NoSnapshot && c.Want.Snapshot != engine.NewestSnapshot && err == nil && left.Add(-1) == 0 {
				return engine.Head{}, engine.ErrChanged
			}
			return head, err
		}})
		db := dbtest.Open(t, "changing", &savepoint.Options{Engine: e, Archive: archive.Dir(t.TempDir())})
		s, err := savepoint.Register(db, ledger.Kind(4))
		require.NoError(t, err)
		ledger.Write(t, s, "a", 1, 10)
		must := func(_ any, err error) {
			t.Helper()
			require.NoError(t, err, "load %d", nth)
		}

		left.Store(nth)
		must(s.Compact(ctx, "a", savepoint.AtSeq(6)))
		must(s.Unarchive(ctx, "a"))
		must(s.Snapshot(ctx, "a"))
		must(nil, s.Redact(ctx, "a", []uint64{9}, func(*savepoint.Record[ledger.State]) error { return nil }))
		must(s.Fork(ctx, "a", savepoint.AtSeq(7), "b"))
		must(s.Rebuild(ctx, "a", savepoint.RebuildOptions{}))
		must(s.Recover(ctx, "a", savepoint.RecoverOptions{}))
		must(nil, s.Purge(ctx, "b"))
		failed = left.Swap(0) <= 0
		require.True(t, failed || nth > 1, "no load has failed")
		ledger.AssertState(t, s, "a", 10)
	}
}
