package read_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A trade that both sides have taken back must not return on one side, whichever records are left.
func TestSplit_RedoWithoutItsRecord(t *testing.T) {
	before, traded := savepoint.AtSnapshot(1), savepoint.AtSnapshot(2)
	for title, c := range map[string]struct {
		strategy  savepoint.Strategy
		compactTo uint64
		recovers  bool
	}{
		"the trade is compacted":    {savepoint.Hybrid, 2, false},
		"the undo is compacted":     {savepoint.Hybrid, 3, false},
		"the recovery is compacted": {savepoint.Hybrid, 3, true},
		"no records are kept":       {savepoint.SnapshotOnly, 0, false},
	} {
		t.Run(title, func(t *testing.T) {
			at, clock := dbtest.Somewhere(t), dbtest.NewClock()
			k := savepoint.Kind[wallet]{Name: "wallet", Strategy: c.strategy, Events: savepoint.Events[wallet]{"credited": credited{}}}
			inAll := func(do func(id string)) {
				for _, id := range []string{"a", "b"} {
					do(id)
				}
				clock.Turn(time.Second)
			}
			dbtest.UseWith(t, at, savepoint.Options{Now: clock.Now}, k, func(s *savepoint.Store[wallet]) {
				z := bazaar{s, t}
				tag := func(id string) { dbtest.Must(t)(s.Snapshot(t.Context(), id, savepoint.Tag("kept"))) }
				inAll(func(id string) { dbtest.AppendAll(t, s, id, credited{10}) })
				inAll(tag)
				require.NoError(t, z.both(credit(-3), credit(3)))
				inAll(tag)
				inAll(func(id string) {
					if c.recovers {
						dbtest.Must(t)(s.Recover(t.Context(), id, savepoint.RecoverOptions{To: before, TakeBack: true}))
					} else {
						require.NoError(t, z.one(id, revertWallet(before), savepoint.TakeBack()))
					}
					if c.compactTo > 0 {
						dbtest.Must(t)(s.Compact(t.Context(), id, savepoint.AtSeq(c.compactTo)))
					}
				})
			})
			dbtest.UseWith(t, at, savepoint.Options{Now: clock.Now}, k, func(s *savepoint.Store[wallet]) {
				z := bazaar{s, t}
				z.expect(z.one("b", revertWallet(traded)), true, 10, 10)
				_, err := s.Recover(t.Context(), "b", savepoint.RecoverOptions{To: traded})
				z.expect(err, true, 10, 10)
				z.expect(z.both(revertWallet(traded), revertWallet(traded)), false, 7, 13)
			})
		})
	}
}

// Undos that pass no trade do not make a later return look like a split.
func TestSplit_RedoAfterACompactedTrade(t *testing.T) {
	z := openBazaar(t, savepoint.Hybrid, 3)
	dbtest.Must(t)(z.Snapshot(t.Context(), "a", savepoint.Tag("traded")))
	dbtest.AppendAll(t, z.Store, "a", credited{100})
	dbtest.Must(t)(z.Compact(t.Context(), "a", savepoint.Latest()))
	z.expect(z.one("a", revertWallet(savepoint.AtSnapshot(2))), false, 7, 13)
	z.expect(z.one("a", revertWallet(savepoint.AtSeq(3))), false, 107, 13)
}
