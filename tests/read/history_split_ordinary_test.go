package read_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A return past a trade does not hinder the undo and redo of later moves, wherever the log starts.
func TestSplit_OrdinaryUndoAfterAReturn(t *testing.T) {
	for base := range uint64(5) {
		t.Run(fmt.Sprint("compacted to ", base), func(t *testing.T) {
			clock := dbtest.NewClock()
			z := bazaar{dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Now: clock.Now}, savepoint.Kind[wallet]{
				Name: "wallet", Events: savepoint.Events[wallet]{"credited": credited{}},
			}), t}
			play := func(step walletStep, coins int, opts ...savepoint.WriteOption) {
				t.Helper()
				clock.Turn(time.Second)
				z.expect(z.one("a", step, opts...), false, coins, 3)
			}
			undo, redo := revertWallet(savepoint.BeforeLast()), revertWallet(savepoint.BeforeUndo())
			dbtest.AppendAll(t, z.Store, "a", credited{10})
			clock.Turn(time.Second)
			require.NoError(t, z.both(credit(-3), credit(3)))
			play(undo, 10, savepoint.TakeBack())
			play(credit(1), 11)
			play(credit(2), 13)
			if base > 0 {
				dbtest.Must(t)(z.Compact(t.Context(), "a", savepoint.AtSeq(base)))
			}
			play(undo, 11)
			if base < 4 {
				play(undo, 10)
				play(redo, 11)
			}
			play(redo, 13)
			play(undo, 11)
		})
	}
}
