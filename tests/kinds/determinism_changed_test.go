package kinds_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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

// The same can happen to any load of snapshots or records, although nobody writes to the machine.
func TestChanged_WhileReading(t *testing.T) {
	ctx := t.Context()
	states := func(db *savepoint.DB) error {
		for _, err := range db.States(ctx, "ledger", "a", savepoint.AtSeq(1)) {
			if err != nil {
				return err
			}
		}
		return nil
	}
	type store = *savepoint.Store[ledger.State]
	failure := func(_ any, err error) error { return err }
	reads := map[string]func(s store, unregistered *savepoint.DB) error{
		"States":               func(s store, _ *savepoint.DB) error { return states(s.DB()) },
		"States, unregistered": func(_ store, db *savepoint.DB) error { return states(db) },
		"At":                   func(s store, _ *savepoint.DB) error { return failure(s.At(ctx, "a", savepoint.AtSeq(6))) },
		"At a time":            func(s store, _ *savepoint.DB) error { return failure(s.At(ctx, "a", savepoint.AtTime(time.Now()))) },
		"At a snapshot":        func(s store, _ *savepoint.DB) error { return failure(s.At(ctx, "a", savepoint.AtSnapshot(8))) },
		"Verify":               func(s store, _ *savepoint.DB) error { return failure(s.Verify(ctx, "a")) },
		"Rehearse":             func(s store, _ *savepoint.DB) error { return s.DB().Rehearse(ctx) },
		"Fork":                 func(s store, _ *savepoint.DB) error { return failure(s.Fork(ctx, "a", savepoint.AtSeq(6), "b")) },
		"DeleteSnapshot":       func(s store, _ *savepoint.DB) error { return failure(s.DeleteSnapshot(ctx, "a", 8)) },
		"Rebuild":              func(s store, _ *savepoint.DB) error { return failure(s.Rebuild(ctx, "a", savepoint.RebuildOptions{})) },
		"Recover":              func(s store, _ *savepoint.DB) error { return failure(s.Recover(ctx, "a", savepoint.RecoverOptions{})) },
		"Compact":              func(s store, _ *savepoint.DB) error { return failure(s.Compact(ctx, "a", savepoint.AtSeq(6))) },
		"RevertTo": func(s store, _ *savepoint.DB) error {
			return failure(s.Update(ctx, "a", func(m *savepoint.Machine[ledger.State]) error { return m.RevertTo(savepoint.AtSeq(6)) }))
		},
		"Fork after a Rebuild": func(s store, _ *savepoint.DB) error {
			_, err := s.Rebuild(ctx, "a", savepoint.RebuildOptions{})
			return errors.Join(err, failure(s.Fork(ctx, "a", savepoint.AtSeq(6), "b")))
		},
		"Load": func(s store, _ *savepoint.DB) error { return failure(s.Load(ctx, "a")) },
	}
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			for nth, failed := int64(1), true; failed; nth++ {
				var left atomic.Int64
				e := interruptingEngine(&left, func() {})
				open := func() *savepoint.DB {
					return dbtest.Open(t, "changing", &savepoint.Options{Engine: e, NoVerify: true})
				}
				s, err := savepoint.Register(open(), ledger.Kind(4))
				require.NoError(t, err)
				ledger.Write(t, s, "a", 1, 10)
				s, err = savepoint.Register(open(), ledger.Kind(4))
				require.NoError(t, err)
				unregistered := open()

				left.Store(nth)
				assert.NoError(t, read(s, unregistered), "load %d", nth)
				failed = left.Swap(0) <= 0
			}
		})
	}
}
