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
	for name, discard := range map[string]func(t *testing.T, s store){
		"only evicted": func(*testing.T, store) {},
		"DeleteSnapshot": func(t *testing.T, s store) {
			require.True(t, dbtest.Succeeds[bool](t)(s.DeleteSnapshot(t.Context(), "a", 2)))
		},
		"Recover": func(t *testing.T, s store) {
			dbtest.Must(t)(s.Recover(t.Context(), "a", savepoint.RecoverOptions{}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			where := dbtest.Somewhere(t)
			o := savepoint.Options{NoVerify: true, Cache: savepoint.CacheOptions{Machines: 1}}
			ledger.Factor.Store(1)
			var played ledger.State
			dbtest.UseWith(t, where, o, k, func(s store) {
				dbtest.OverBudget(s.DB(), k.Name)
				ledger.Write(t, s, "a", 1, 2)
				dbtest.Must(t)(s.Snapshot(t.Context(), "a"))
				dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 3})
				played = dbtest.Load(t, s, "a").Value
				discard(t, s)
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

// Rebuild records a change of the state, even if only a digest that is not stored yet shows it.
func TestDigest_RebuildAfterDeleteSnapshot(t *testing.T) {
	defer ledger.Factor.Store(ledger.Factor.Load())
	s := dbtest.OpenKind(t, dbtest.NewPath(t), savepoint.Options{NoVerify: true}, ledger.UnsteadyKind(-1))
	dbtest.OverBudget(s.DB(), s.Kind())
	ledger.Factor.Store(7)
	dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 1}, ledger.Multiplied{N: 1})
	dbtest.Must(t)(s.Snapshot(t.Context(), "a"))
	ledger.Factor.Store(1)
	dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 1})
	dbtest.Must(t)(s.DeleteSnapshot(t.Context(), "a", 2))

	rep, err := s.Rebuild(t.Context(), "a", savepoint.RebuildOptions{})
	require.NoError(t, err)
	require.NotZero(t, rep.Rebuilt)
	require.EqualValues(t, 3, dbtest.Load(t, s, "a").Value.Sum)
}
