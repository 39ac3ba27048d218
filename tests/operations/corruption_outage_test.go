package operations_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// duringOutages calls check repeatedly on a machine whose snapshots are corrupt, but whose records
// are intact. The first call finds the engine unavailable in its first load, the second call in its
// second, and so on. check must succeed, or fail with an error that names no other cause.
func duringOutages(t *testing.T, check func(*savepoint.DB, *savepoint.Store[tally.State]) error) {
	k := tally.Kind("tally", savepoint.Hybrid, savepoint.SnapshotPolicy{Events: 2, Every: -1, OnClose: savepoint.Off})
	for n, loads := 1, 1; n <= loads+1; n++ {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{NoVerify: true}, k)
		tally.Add(t, s, "g", 5)
		loads = 0
		heal := f.Inject(faulty.ChangeItems(func(machine string, it *engine.Item) bool {
			if it.Part == engine.PartSnapshot {
				it.Bytes, it.Err = nil, &engine.Damage{Machine: machine, Part: "snapshot", Seq: it.Seq, Why: errors.New("a bit has flipped")}
			}
			return false
		}), faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
			if loads++; loads == n {
				return engine.Head{}, savepoint.ErrUnavailable
			}
			return c.Run()
		}})
		if err := check(db, s); err != nil {
			assert.ErrorIs(t, err, savepoint.ErrUnavailable, "load %d", n)
			assert.NotErrorIs(t, err, savepoint.ErrCorrupt, "load %d", n)
			require.GreaterOrEqual(t, loads, n, "there was no outage")
		} else if loads < n {
			require.Greater(t, n, 3, "the rebuild takes several attempts")
			heal()
			return
		}
		heal()
	}
}

// TestRecoverAll_Outage checks that an outage during a later attempt to rebuild a machine does not
// make that machine count as lost.
func TestRecoverAll_Outage(t *testing.T) {
	t.Parallel()
	duringOutages(t, func(db *savepoint.DB, _ *savepoint.Store[tally.State]) error {
		rep, err := db.RecoverAll(t.Context(), savepoint.RecoverAllOptions{DryRun: true})
		if err == nil && len(rep.Failed) > 0 {
			return fmt.Errorf("reported as failed: %v", rep.Failed[0])
		}
		return err
	})
}

// TestRecover_Outage checks that an outage does not make Recover fall back to an earlier state.
func TestRecover_Outage(t *testing.T) {
	t.Parallel()
	for _, o := range []savepoint.RecoverOptions{{Partial: true, TakeBack: true}, {Else: []savepoint.Point{savepoint.AtSeq(1)}}} {
		duringOutages(t, func(_ *savepoint.DB, s *savepoint.Store[tally.State]) error {
			rep, err := s.Recover(t.Context(), "g", o)
			if err == nil && (rep.Status == report.Partial || rep.Seq != 5) {
				return fmt.Errorf("rolled back: %v", rep)
			}
			return err
		})
	}
}
