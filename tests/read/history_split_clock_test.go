package read_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A return past a trade holds the machine's time as the trade does, so a small step back of the
// clock cannot let the trade return on one side. A return that passes no trade holds nothing.
func TestSplit_ClockGoesBackAfterAReturn(t *testing.T) {
	clock := dbtest.NewClock()
	k := savepoint.Kind[wallet]{Name: "wallet", Strategy: savepoint.SnapshotOnly, Events: savepoint.Events[wallet]{"credited": credited{}}}
	dbtest.UseWith(t, dbtest.Somewhere(t), savepoint.Options{Now: clock.Now}, k, func(s *savepoint.Store[wallet]) {
		z := bazaar{s, t}
		tagAll := func() {
			for _, id := range []string{"a", "b", "c"} {
				dbtest.Must(t)(s.Snapshot(t.Context(), id, savepoint.Tag("kept")))
			}
			clock.Turn(5 * time.Second)
		}
		for _, id := range []string{"a", "b", "c"} {
			dbtest.AppendAll(t, s, id, credited{10})
		}
		tagAll()
		require.NoError(t, z.both(credit(-3), credit(3)))
		dbtest.AppendAll(t, s, "c", credited{1})
		tagAll()
		for _, id := range []string{"a", "b", "c"} {
			require.NoError(t, z.one(id, revertWallet(savepoint.AtSnapshot(1)), savepoint.TakeBack()))
		}

		returned := clock.Now()
		clock.Turn(-time.Second)
		for id, want := range map[string]time.Time{"b": returned, "c": clock.Now()} {
			dbtest.AppendAll(t, s, id, credited{1})
			st, err := s.Load(t.Context(), id)
			require.NoError(t, err)
			assert.WithinDuration(t, want, st.Updated, time.Microsecond, id)
		}
		z.expect(z.one("b", revertWallet(savepoint.AtSnapshot(2))), true, 10, 11)
	})
}
