package kinds_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A machine whose moves have stored no digest gets one by Close, even if its state was discarded in
// the meantime. Without that digest, the next release would load another state under a changed rule.
func TestDigest_OutlastsADiscardedState(t *testing.T) {
	type store = *savepoint.Store[ledger.State]
	defer ledger.Factor.Store(ledger.Factor.Load())
	k := ledger.UnsteadyKind(-1)
	for name, c := range map[string]struct {
		shared  bool
		discard func(t *testing.T, s store, where dbtest.Place)
	}{
		"only evicted": {discard: func(*testing.T, store, dbtest.Place) {}},
		"DeleteSnapshot": {discard: func(t *testing.T, s store, _ dbtest.Place) {
			require.True(t, dbtest.Succeeds[bool](t)(s.DeleteSnapshot(t.Context(), "a", 2)))
		}},
		"Recover": {discard: func(t *testing.T, s store, _ dbtest.Place) {
			dbtest.Must(t)(s.Recover(t.Context(), "a", savepoint.RecoverOptions{}))
		}},
		"compacted by another server": {shared: true, discard: func(t *testing.T, s store, where dbtest.Place) {
			dbtest.UseWith(t, where, savepoint.Options{Shared: true, NoVerify: true}, k, func(other store) {
				dbtest.Must(t)(other.Compact(t.Context(), "a", savepoint.AtSeq(2)))
			})
			dbtest.Load(t, s, "a")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			where := dbtest.Somewhere(t)
			o := savepoint.Options{Shared: c.shared, NoVerify: true, Cache: savepoint.CacheOptions{Machines: 1}}
			ledger.Factor.Store(1)
			var played ledger.State
			dbtest.UseWith(t, where, o, k, func(s store) {
				dbtest.OverBudget(s.DB(), k.Name)
				ledger.Write(t, s, "a", 1, 2)
				dbtest.Must(t)(s.Snapshot(t.Context(), "a"))
				dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 3})
				played = dbtest.Load(t, s, "a").Value
				c.discard(t, s, where)
				ledger.Write(t, s, "b", 1, 1)
				ledger.Write(t, s, "c", 1, 1)
			})
			ledger.Factor.Store(2)
			dbtest.UseWith(t, where, o, k, func(s store) {
				loaded, err := s.Load(t.Context(), "a")
				require.ErrorIs(t, err, savepoint.ErrProgram, "played %+v, loaded %+v", played, loaded.Value)
			})
			ledger.Factor.Store(1)
			dbtest.UseWith(t, where, o, k, func(s store) { require.Equal(t, played, dbtest.Load(t, s, "a").Value) })
		})
	}
}
