package read_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type wallet struct{ Coins int }

type credited struct{ Coins int }

func (e credited) Apply(w *wallet, _ savepoint.Meta) error {
	w.Coins += e.Coins
	return nil
}

type walletStep func(*savepoint.Machine[wallet]) error

func credit(coins ...int) walletStep {
	return func(m *savepoint.Machine[wallet]) (err error) {
		for _, n := range coins {
			err = errors.Join(err, m.Append(credited{n}))
		}
		return err
	}
}

func revertWallet(p savepoint.Point) walletStep {
	return func(m *savepoint.Machine[wallet]) error { return m.RevertTo(p) }
}

// A bazaar has the wallets a and b.
type bazaar struct {
	*savepoint.Store[wallet]
	t *testing.T
}

// openBazaar gives each wallet 10 coins in record 1. Then a pays the given amounts to b, with a
// record for each, in one transaction.
func openBazaar(t *testing.T, strategy savepoint.Strategy, paid ...int) bazaar {
	clock := dbtest.NewClock()
	z := bazaar{dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Now: clock.Now}, savepoint.Kind[wallet]{
		Name: "wallet", Strategy: strategy, Recorded: strategy != savepoint.SnapshotOnly,
		Events: savepoint.Events[wallet]{"credited": credited{}},
	}), t}
	for _, id := range []string{"a", "b"} {
		dbtest.AppendAll(t, z.Store, id, credited{10})
		dbtest.Must(t)(z.Snapshot(t.Context(), id, savepoint.Tag("before")))
	}
	clock.Turn(time.Second)
	var debits []int
	for _, n := range paid {
		debits = append(debits, -n)
	}
	require.NoError(t, z.both(credit(debits...), credit(paid...)))
	return z
}

func (z bazaar) both(inA, inB walletStep) error {
	return z.DB().Update(z.t.Context(), func(tx *savepoint.Tx) error {
		a, errA := z.In(tx, "a")
		b, errB := z.In(tx, "b")
		require.NoError(z.t, errors.Join(errA, errB))
		return errors.Join(inA(a), inB(b))
	})
}

func (z bazaar) one(id string, step walletStep, opts ...savepoint.WriteOption) error {
	_, err := z.Update(z.t.Context(), id, step, opts...)
	return err
}

// expect checks whether a call was refused as a split, and the coins after it.
func (z bazaar) expect(err error, refused bool, coins ...int) {
	z.t.Helper()
	if refused {
		require.ErrorAs(z.t, err, new(*savepoint.LossError))
		assert.ErrorContains(z.t, err, "TakeBack")
	} else {
		require.NoError(z.t, err)
	}
	for i, id := range []string{"a", "b"} {
		st, err := z.Load(z.t.Context(), id)
		require.NoError(z.t, err)
		assert.Equal(z.t, coins[i], st.Value.Coins, id)
	}
}

func TestSplit_NeedsTakeBack(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.EventSourced, savepoint.SnapshotOnly} {
		back := revertWallet(savepoint.AtSeq(1))
		z := openBazaar(t, strategy, 3)
		o := savepoint.RecoverOptions{To: savepoint.AtSeq(1), Partial: true}
		_, err := z.Recover(t.Context(), "a", o)
		z.expect(err, true, 7, 13)
		z.expect(z.one("a", back), true, 7, 13)
		z.expect(z.both(back, credit(0)), true, 7, 13)
		z.expect(z.both(back, back), false, 10, 10)

		z = openBazaar(t, strategy, 3)
		z.expect(z.one("a", back, savepoint.TakeBack()), false, 10, 13)
		o.TakeBack = true
		_, err = z.Recover(t.Context(), "b", o)
		z.expect(err, false, 10, 10)
	}
}

func TestSplit_UndoAndRedo(t *testing.T) {
	undo, redo := revertWallet(savepoint.BeforeLast()), revertWallet(savepoint.BeforeUndo())
	z := openBazaar(t, savepoint.EventSourced, 3)
	require.NoError(t, z.one("a", credit(100)))
	z.expect(z.one("a", undo), false, 7, 13)

	refusal, ok := errors.AsType[*savepoint.RefusedError](z.one("a", undo))
	require.True(t, ok)
	assert.NotContains(t, refusal.Why.Error(), "wallet/b", "players see this text")

	z.expect(z.both(undo, undo), false, 10, 10)
	z.expect(z.one("b", redo), true, 10, 10)
	z.expect(z.both(redo, redo), false, 7, 13)

	z.expect(z.one("a", undo, savepoint.TakeBack()), false, 10, 13)
	z.expect(z.both(redo, undo), true, 10, 13) // The sides would only change places.
	z.expect(z.one("b", undo), false, 10, 10)  // This repairs the split.
}

func TestSplit_WithinATransaction(t *testing.T) {
	undo := revertWallet(savepoint.BeforeLast())
	twice := func(m *savepoint.Machine[wallet]) error { return errors.Join(undo(m), undo(m)) }
	z := openBazaar(t, savepoint.EventSourced, 3, 4)
	z.expect(z.both(undo, twice), true, 3, 17)
	z.expect(z.both(twice, twice), false, 10, 10)
}
