package read_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// neverOwing is the event credited in a release whose Apply rejects payments.
type neverOwing credited

func (e neverOwing) Apply(w *wallet, m savepoint.Meta) error {
	if e.Coins < 0 {
		return errors.New("negative amount")
	}
	return credited(e).Apply(w, m)
}

// A fault of the application is no corruption, so the caller has a choice.
func TestSplit_ElseAfterAFault(t *testing.T) {
	at := dbtest.Somewhere(t)
	k := savepoint.Kind[wallet]{
		Name: "wallet", Strategy: savepoint.EventSourced, Unrecorded: true,
		Events: savepoint.Events[wallet]{"credited": credited{}},
	}
	dbtest.Use(t, at, k, func(s *savepoint.Store[wallet]) {
		dbtest.AppendAll(t, s, "a", credited{10})
		require.NoError(t, bazaar{s, t}.both(credit(-3), credit(3)))
	})
	k.Events = savepoint.Events[wallet]{"credited": neverOwing{}}
	dbtest.UseWith(t, at, savepoint.Options{NoVerify: true}, k, func(s *savepoint.Store[wallet]) {
		o := savepoint.RecoverOptions{Else: []savepoint.Point{savepoint.AtSeq(1)}}
		_, err := s.Recover(t.Context(), "a", o)
		require.ErrorAs(t, err, new(*savepoint.LossError))
		o.TakeBack = true
		_, err = s.Recover(t.Context(), "a", o)
		bazaar{s, t}.expect(err, false, 10, 3)
	})
}

// Neither a restart nor a compaction may hide a trade.
func TestSplit_WithoutItsRecord(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		at := dbtest.Somewhere(t)
		k := savepoint.Kind[wallet]{Name: "wallet", Strategy: strategy, Events: savepoint.Events[wallet]{"credited": credited{}}}
		dbtest.Use(t, at, k, func(s *savepoint.Store[wallet]) {
			dbtest.AppendAll(t, s, "a", credited{10})
			dbtest.Must(t)(s.Snapshot(t.Context(), "a", savepoint.Tag("before")))
			require.NoError(t, bazaar{s, t}.both(credit(-3), credit(3)))
			dbtest.AppendAll(t, s, "a", credited{100})
			if strategy != savepoint.SnapshotOnly {
				dbtest.Must(t)(s.Compact(t.Context(), "a", savepoint.Latest()))
			}
		})
		dbtest.Use(t, at, k, func(s *savepoint.Store[wallet]) {
			z := bazaar{s, t}
			for _, p := range []savepoint.Point{savepoint.AtSeq(1), savepoint.AtSnapshot(1)} {
				require.Error(t, z.one("a", revertWallet(p)), "%v %v", strategy, p)
				_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{To: p})
				require.Error(t, err, "%v %v", strategy, p)
			}
			z.expect(nil, false, 107, 3)
		})
	}
}
