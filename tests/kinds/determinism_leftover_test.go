package kinds_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A log between two periods of SnapshotOnly keeps only the snapshot from before a migration, which
// may consist of events. Its later states are still compared with the digests after them.
func TestDigest_ConfirmsALogWithoutSnapshots(t *testing.T) {
	type store = *savepoint.Store[ledger.State]
	defer ledger.Factor.Store(ledger.Factor.Load())
	where, k := dbtest.Somewhere(t), ledger.UnsteadyKind(-1)
	use := func(strategy savepoint.Strategy, fn func(store)) {
		k.Strategy, k.Snapshot = strategy, savepoint.SnapshotPolicy{}
		if strategy == savepoint.SnapshotOnly {
			k.Snapshot.Keep = 1
		}
		dbtest.UseWith(t, where, savepoint.Options{NoVerify: true}, k, fn)
	}
	ledger.Factor.Store(1)
	use(savepoint.SnapshotOnly, func(s store) { ledger.Write(t, s, "a", 1, 1) })
	use(savepoint.EventSourced, func(s store) { ledger.Write(t, s, "a", 2, 3) })

	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: same}}
	var played savepoint.State[ledger.State]
	use(savepoint.EventSourced, func(s store) {
		dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 3})
		played = dbtest.Load(t, s, "a")
		dbtest.AppendAll(t, s, "a", ledger.Multiplied{N: 4})
		dbtest.Must(t)(s.Delete(t.Context(), "a")) // Its record has a digest.
	})
	use(savepoint.SnapshotOnly, func(s store) { ledger.Write(t, s, "a", 1, 3) })
	use(savepoint.SnapshotOnly, func(s store) {
		past, err := s.At(t.Context(), "a", savepoint.AtSeq(played.Seq))
		require.NoError(t, err)
		require.Equal(t, played.Value, past.Value)
	})

	ledger.Factor.Store(2)
	use(savepoint.SnapshotOnly, func(s store) {
		past, err := s.At(t.Context(), "a", savepoint.AtSeq(played.Seq))
		require.ErrorIs(t, err, savepoint.ErrNoPoint, "played %+v, read %+v", played.Value, past.Value)
	})
}

// countingLedger is ledger.State with a field that a later release has added.
type countingLedger struct {
	Sum          uint64
	Count, Moves int
	Last         string
}

type countedBooking ledger.Booked

func (e countedBooking) Apply(l *countingLedger, m savepoint.Meta) error {
	old := ledger.State{Sum: l.Sum, Count: l.Count}
	err := ledger.Booked(e).Apply(&old, m)
	*l = countingLedger{old.Sum, old.Count, l.Moves + 1, old.Last}
	return err
}

// In such a log, a replay starts before the snapshot from which an added field has counted. The
// later digests then contradict nothing.
func TestDigest_AddedFieldInALogWithoutSnapshots(t *testing.T) {
	type store = *savepoint.Store[ledger.State]
	where, k, ctx := dbtest.Somewhere(t), ledger.Kind(-1), t.Context()
	k.Strategy, k.Snapshot = savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Keep: 1}
	dbtest.Use(t, where, k, func(s store) { ledger.Write(t, s, "a", 1, 1) })
	k.Strategy, k.Snapshot = savepoint.EventSourced, savepoint.SnapshotPolicy{}
	dbtest.Use(t, where, k, func(s store) { ledger.Write(t, s, "a", 2, 3) })
	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: same}}
	var played savepoint.State[ledger.State]
	dbtest.Use(t, where, k, func(s store) {
		ledger.Write(t, s, "a", 4, 4)
		played = dbtest.Load(t, s, "a")
		ledger.Write(t, s, "a", 5, 5)
		dbtest.Must(t)(s.Snapshot(ctx, "a"))
	})

	wide := savepoint.Kind[countingLedger]{Name: k.Name, Version: k.Version, Migrations: k.Migrations, Strategy: k.Strategy,
		Events: savepoint.Events[countingLedger]{"booked": countedBooking{}}, Unrecorded: true}
	dbtest.Use(t, where, wide, func(s *savepoint.Store[countingLedger]) {
		dbtest.AppendAll(t, s, "a", countedBooking{N: 1})
		dbtest.Must(t)(s.Delete(ctx, "a"))
	})
	wide.Strategy, wide.Snapshot.Keep = savepoint.SnapshotOnly, 1
	dbtest.Use(t, where, wide, func(s *savepoint.Store[countingLedger]) {
		dbtest.AppendAll(t, s, "a", countedBooking{N: 1}, countedBooking{N: 2}, countedBooking{N: 3})
	})
	dbtest.Use(t, where, wide, func(s *savepoint.Store[countingLedger]) {
		past, err := s.At(ctx, "a", savepoint.AtSeq(played.Seq))
		require.NoError(t, err)
		require.Equal(t, played.Value.Sum, past.Value.Sum)
	})
}
