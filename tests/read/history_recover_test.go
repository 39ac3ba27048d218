//go:build slow

package read_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_Recover_ReplayLimitIsAnError checks that exceeding MaxReplay is an error, never a
// shorter replay. Points are tried in order, and every recovery is listed with its reason and
// actor.
func TestStore_Recover_ReplayLimitIsAnError(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		table.Note(t, s, "g", 60)
		before := dbtest.Load(t, s, "g")
		rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(50), MaxReplay: 49})
		require.ErrorContains(t, err, "more than 49 records", "MaxReplay never shortens the replay")
		assert.Equal(t, report.Failed, rep.Status)
		assert.Equal(t, before, dbtest.Load(t, s, "g"))

		rep, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(50), MaxReplay: 50, DryRun: true})
		require.NoError(t, err)
		assert.Equal(t, 50, rep.Replayed)
		assert.Equal(t, before, dbtest.Load(t, s, "g"), "a dry run writes nothing")

		for i, to := range []uint64{50, 20} {
			rep, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(to), Reason: fmt.Sprint("test ", i), Actor: "ops"})
			require.NoError(t, err)
			assert.Equal(t, to, rep.Seq)
			assert.Equal(t, fmt.Sprint(to-1, " by "), dbtest.Load(t, s, "g").Value.Note)
		}
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(500), Else: []savepoint.Point{savepoint.BeforeError(), savepoint.AtSeq(7)}})
		require.NoError(t, err, "the points are tried in their order")
		assert.Equal(t, "6 by ", dbtest.Load(t, s, "g").Value.Note)

		var past []string
		for r, err := range s.Recoveries(ctx, "g") {
			require.NoError(t, err)
			past = append(past, fmt.Sprint(r.Seq, " ", r.Report.To, " ", r.Report.Seq, " ", r.Report.Reason, " ", r.Actor, " ", r.Origin))
		}
		assert.Equal(t, []string{"61 seq 50 50 test 0 ops recovery", "62 seq 20 20 test 1 ops recovery", "63 seq 500 7   recovery"}, past)
		rv, err := s.Verify(ctx, "g")
		require.NoError(t, err)
		assert.True(t, rv.OK(), "%v", rv.Divergences)
	})
}

// TestStore_Recover_Validates registers a kind with a rule that an older state violates. That state
// can be read but not restored, and the next point is used.
func TestStore_Recover_Validates(t *testing.T) {
	path := dbtest.Engines["file"](t)
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := table.Register(t, db)
	table.Note(t, s, "g", 6) // record n leaves the note n-1
	require.NoError(t, db.Close())
	k := table.Kind()
	k.Validate = func(t *table.State) error {
		if t.Note == "3 by " {
			return errors.New("poisoned")
		}
		return nil
	}
	s, err = savepoint.Register(dbtest.Open(t, path, nil), k)
	require.NoError(t, err)
	_, err = s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(4)})
	require.ErrorContains(t, err, "poisoned")
	assert.EqualValues(t, 6, dbtest.Load(t, s, "g").Seq, "nothing was restored")
	past, err := s.At(t.Context(), "g", savepoint.AtSeq(4))
	require.NoError(t, err)
	assert.Equal(t, "3 by ", past.Value.Note)
	rep, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(4), Else: []savepoint.Point{savepoint.AtSeq(3)}})
	require.NoError(t, err)
	assert.EqualValues(t, 3, rep.Seq)
	assert.Equal(t, "2 by ", dbtest.Load(t, s, "g").Value.Note)
}

// TestStore_RecoverAndPurge_UnsavedWritesAndAQueueOfOne checks that Recover and Purge do not
// deadlock with pending unsaved writes and a one-slot queue.
func TestStore_RecoverAndPurge_UnsavedWritesAndAQueueOfOne(t *testing.T) {
	for _, what := range []string{"recover", "purge"} {
		t.Run(what, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{Queue: 1}, tally.SnapshotOnly(-1))
				defer db.Close()
				a := s.Go(ctx, "g", tally.Added{N: 1})
				var err error
				if what == "recover" {
					_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{})
				} else {
					err = s.Purge(ctx, "g")
				}
				require.NoError(t, err)
				require.NoError(t, a.Err())
			})
		})
	}
}

// TestStore_Recover_KeepsTheKeys retries writes that a recovery rolled back. Their keys return the
// first results, with and without the recovery's snapshot.
func TestStore_Recover_KeepsTheKeys(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		k := tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy)
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
		for i := range 5 {
			_, err := s.Append(ctx, "g", tally.Added{N: int64(i)}, savepoint.Key(fmt.Sprint(i)))
			require.NoError(t, err)
		}
		rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2)})
		require.NoError(t, err)
		again := func() {
			t.Helper()
			for i := range 5 {
				h, err := s.Append(ctx, "g", tally.Added{N: int64(i)}, savepoint.Key(fmt.Sprint(i)))
				require.NoError(t, err)
				assert.EqualValues(t, i+1, h.Seq)
			}
		}
		again()
		require.NoError(t, db.Close())
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		again()
		_, err = s.DeleteSnapshot(ctx, "g", rep.Restored)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		again()
		require.NoError(t, db.Close())
	})
}

// TestStore_Recover_StateThatIsNotKept recovers a snapshot-only machine to states that are not
// kept. That returns ErrNoPoint even with Partial, because the machine is healthy.
func TestStore_Recover_StateThatIsNotKept(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.SnapshotOnly(-1))
		defer db.Close()
		for range 8 {
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.NoError(t, err)
		}
		found, err := s.DeleteSnapshot(ctx, "g", 7)
		require.NoError(t, err)
		require.True(t, found)
		for _, seq := range []uint64{2, 7} {
			_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(seq), Partial: true})
			require.ErrorIs(t, err, savepoint.ErrNoPoint, "the machine is healthy, so nothing is discarded")
			require.NotErrorIs(t, err, savepoint.ErrCorrupt)
		}
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 8, st.Value.Sum)
	})
}

// TestStore_Recover_PartialNeedsAMachine recovers a machine that does not exist: Partial restores
// what is left of a machine, it never creates one.
func TestStore_Recover_PartialNeedsAMachine(t *testing.T) {
	ctx := t.Context()
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	for _, dry := range []bool{true, false} {
		rep, err := s.Recover(ctx, "nobody", savepoint.RecoverOptions{Partial: true, DryRun: dry})
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		assert.Equal(t, report.Failed, rep.Status)
	}
	_, err := s.Load(ctx, "nobody")
	require.ErrorIs(t, err, savepoint.ErrNotFound)
}

// TestStore_Recover_Deleted recovers a deleted machine. The point of the deletion is rejected, even
// with Partial, and an earlier point brings the machine back.
func TestStore_Recover_Deleted(t *testing.T) {
	ctx := t.Context()
	db := dbtest.Open(t, savepoint.Memory, nil)
	s, err := savepoint.Register(db, ledger.Kind(4))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 1, 5)
	_, err = s.Delete(ctx, "a")
	require.NoError(t, err)
	for _, o := range []savepoint.RecoverOptions{{}, {Partial: true}, {To: savepoint.AtSeq(6)}, {DryRun: true}} {
		_, err := s.Recover(ctx, "a", o)
		require.ErrorIs(t, err, savepoint.ErrDeleted, "%+v", o)
	}
	rep, err := s.Recover(ctx, "a", savepoint.RecoverOptions{Else: []savepoint.Point{savepoint.AtSeq(5)}})
	require.NoError(t, err)
	assert.Equal(t, report.Restored, rep.Status)
	assert.EqualValues(t, 5, rep.Seq)
	st, err := s.Load(ctx, "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(5), st.Value)
}

// TestStore_Recover_PartialAfterElse recovers a corrupt machine to points that it does not have.
// The prefix that was found for the first point must not be forgotten.
func TestStore_Recover_PartialAfterElse(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 8, "a")
	dbfile.CorruptValues(t, path, "events", "a", 5)
	_, s := ledger.Reopen(t, path, k, nil)
	o := savepoint.RecoverOptions{Else: []savepoint.Point{savepoint.AtSnapshot(99), savepoint.AtSeq(99)}, Partial: true}
	rep, err := s.Recover(t.Context(), "a", o)
	require.NoError(t, err)
	assert.Equal(t, report.Partial, rep.Status)
	assert.Equal(t, []uint64{4, 5, 8}, []uint64{rep.Seq, rep.LostFrom, rep.LostTo})
}
