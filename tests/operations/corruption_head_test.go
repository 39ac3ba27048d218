//go:build slow

package operations_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Head corrupts a machine's head. The machine is quarantined, and List reports it. Its
// records are still listed, with an error saying that there may be more. Other machines keep
// working, and Purge makes the ID usable again.
func TestDamage_Head(t *testing.T) {
	k := ledger.Kind(5)
	path := ledger.File(t, k, nil, 12, "a", "b", "c")
	dbfile.CorruptValues(t, path, "machines", "b")
	db, s := ledger.Reopen(t, path, k, nil)
	ctx := t.Context()
	_, err := s.Load(ctx, "b")
	dbtest.AssertError(t, err, savepoint.ErrQuarantined, `"b"`, "head")
	require.ErrorIs(t, err, savepoint.ErrCorrupt)
	_, err = s.Append(ctx, "b", ledger.Entry(13))
	require.ErrorIs(t, err, savepoint.ErrQuarantined)
	g := ledger.History(t, s, "b", savepoint.EventRange{})
	assert.Equal(t, ledger.FromTo(1, 12), g.Seqs, "the records that can be found are listed")
	require.Len(t, g.Errs, 1, "an error reports that there may be more")
	dbtest.AssertError(t, g.Errs[0], savepoint.ErrCorrupt, "head", `"b"`)
	var list []string
	for h, err := range s.List(ctx, savepoint.ListOptions{}) {
		list = append(list, fmt.Sprint(h.ID, " ", errors.Is(err, savepoint.ErrCorrupt)))
	}
	assert.Equal(t, []string{"a false", "b true", "c false"}, list)
	rep, err := s.Recover(ctx, "b", savepoint.RecoverOptions{})
	dbtest.AssertError(t, err, savepoint.ErrCorrupt, "head", `"b"`)
	assert.Equal(t, report.Failed, rep.Status)
	all, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{})
	require.NoError(t, err)
	assert.Equal(t, 2, all.Healthy)
	require.Len(t, all.Failed, 1)
	ledger.AssertState(t, s, "a", 12)
	ledger.AssertState(t, s, "c", 12)
	require.NoError(t, s.Purge(ctx, "b"), "Purge makes the id usable again")
	assert.Empty(t, db.Quarantined())
	ledger.Write(t, s, "b", 1, 3)
	ledger.AssertState(t, s, "b", 3)
}

// TestDamage_Head_PartialRecovery recovers a machine that has lost its head, in some cases with
// corrupt events and snapshots too. A dry run reports the same as the recovery, and the machine
// continues after the last intact record.
func TestDamage_Head_PartialRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(t *testing.T, path string)
		good int
	}{
		"head only":       {func(*testing.T, string) {}, 12},
		"and a snapshot":  {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "snapshots", "b", 10) }, 12},
		"and an event":    {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "events", "b", 12) }, 11},
		"and more events": {func(t *testing.T, p string) { dbfile.CorruptValues(t, p, "events", "b", 2, 11) }, 10},
	} {
		t.Run(name, func(t *testing.T) {
			k := ledger.Kind(5)
			path := ledger.File(t, k, nil, 12, "a", "b", "c")
			c.harm(t, path)
			dbfile.CorruptValues(t, path, "machines", "b")
			db, s := ledger.Reopen(t, path, k, nil)
			ctx := t.Context()
			dry, err := s.Recover(ctx, "b", savepoint.RecoverOptions{Partial: true, DryRun: true})
			require.NoError(t, err)
			_, err = s.Load(ctx, "b")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			rep, err := s.Recover(ctx, "b", savepoint.RecoverOptions{Partial: true})
			require.NoError(t, err)
			for _, r := range []*report.Recover{dry, rep} {
				assert.Equal(t, report.Partial, r.Status, "without a head nothing proves that the records are complete")
				assert.EqualValues(t, c.good, r.Seq)
			}
			assert.EqualValues(t, 13, rep.Restored)
			assert.Empty(t, db.Quarantined())
			ledger.Write(t, s, "b", c.good+1, c.good+3)
			for range 2 {
				st, err := s.Load(ctx, "b")
				require.NoError(t, err)
				assert.Equal(t, ledger.After(c.good+3), st.Value)
				assert.EqualValues(t, 16, st.Seq)
				for seq := 13; seq <= 16; seq++ {
					st, err := s.At(ctx, "b", savepoint.AtSeq(uint64(seq)))
					require.NoError(t, err)
					assert.Equal(t, ledger.After(c.good+seq-13), st.Value)
				}
				if name != "and more events" {
					st, err = s.At(ctx, "b", savepoint.AtSeq(7))
					require.NoError(t, err)
					assert.Equal(t, ledger.After(7), st.Value)
				}
				_, err = s.At(ctx, "b", savepoint.AtSeq(12))
				if c.good == 12 {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, savepoint.ErrNoPoint)
				}
				if name == "head only" || name == "and an event" {
					v, err := s.Verify(ctx, "b")
					require.NoError(t, err)
					assert.True(t, v.OK())
				}
				ledger.AssertState(t, s, "a", 12)
				require.NoError(t, db.Close())
				db, s = ledger.Reopen(t, path, k, nil)
			}
		})
	}
}

// TestDamage_Head_PartialRecoveryPrunes recovers a machine that has lost its head and whose kind
// keeps two snapshots. The snapshot that the recovery stores must prune the oldest one.
func TestDamage_Head_PartialRecoveryPrunes(t *testing.T) {
	k := ledger.Kind(3)
	k.Snapshot.Keep = 2
	path := ledger.File(t, k, nil, 7, "a")
	dbfile.CorruptValues(t, path, "machines", "a")
	_, s := ledger.Reopen(t, path, k, nil)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	assert.EqualValues(t, 8, rep.Restored)
	var seqs []uint64
	for info, err := range s.Snapshots(t.Context(), "a", savepoint.SnapshotRange{}) {
		require.NoError(t, err)
		seqs = append(seqs, info.Seq)
	}
	assert.Equal(t, []uint64{0, 6, 8}, seqs)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(7), st.Value)
}

// TestDamage_Head_PartialGivesUpNoIntactRecords recovers a machine that has lost its head, and
// whose records after the corruption follow a full state. If MaxReplay is too small for those
// records, the recovery must fail instead of discarding them.
func TestDamage_Head_PartialGivesUpNoIntactRecords(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 4, "a")
	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Save(t.Context(), "a", ledger.After(5))
	require.NoError(t, err)
	ledger.Write(t, s, "a", 6, 10)
	require.NoError(t, db.Close())
	dbfile.CorruptValues(t, path, "events", "a", 2)
	dbfile.CorruptValues(t, path, "machines", "a")
	_, s = ledger.Reopen(t, path, k, nil)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true, MaxReplay: 4})
	dbtest.AssertError(t, err, savepoint.ErrCorrupt, "head", "more than 4 records")
	assert.Equal(t, report.Failed, rep.Status)
	assert.Zero(t, rep.Restored)
	rep, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true, MaxReplay: 5})
	require.NoError(t, err)
	assert.Equal(t, []any{"replaced", uint64(5), uint64(10), uint64(0)}, []any{rep.Source, rep.From, rep.Seq, rep.LostTo})
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(10), st.Value)
}

// TestDamage_Head_NothingIsLeft recovers a machine of which only a corrupt head remains. The report
// lists one attempt, because there are no snapshots or records to try.
func TestDamage_Head_NothingIsLeft(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 1, "a")
	dbfile.Remove(t, path, "events", "a", 1)
	dbfile.Remove(t, path, "snapshots", "a", 0)
	dbfile.CorruptValues(t, path, "machines", "a")
	_, s := ledger.Reopen(t, path, k, nil)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	dbtest.AssertError(t, err, savepoint.ErrCorrupt, "head")
	assert.Equal(t, report.Failed, rep.Status)
	assert.Len(t, rep.Tried, 1)
}

// TestDamage_Head_EarlierGapsAreFoundAgain corrupts the head of a machine in which a partial
// recovery left a gap. A recovery without the head must find that gap again.
func TestDamage_Head_EarlierGapsAreFoundAgain(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 10, "a")
	dbfile.CorruptValues(t, path, "events", "a", 4)
	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	ledger.Write(t, s, "a", 4, 5) // seqs 12 and 13
	require.NoError(t, db.Close())
	dbfile.CorruptValues(t, path, "machines", "a")
	db, s = ledger.Reopen(t, path, k, nil)
	rep, err := db.RecoverAll(t.Context(), savepoint.RecoverAllOptions{Partial: true})
	require.NoError(t, err)
	assert.Equal(t, 1, rep.Recovered)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(5), st.Value)
	g := ledger.History(t, s, "a", savepoint.EventRange{})
	assert.Equal(t, ledger.Reading{Seqs: []uint64{1, 2, 3, 11, 12, 13, 14}, Gaps: []savepoint.GapError{{From: 4, To: 10}}}, g)
	v, err := s.Verify(t.Context(), "a")
	require.NoError(t, err)
	assert.True(t, v.OK())
}

// TestDamage_Head_FormerNames renames a kind in a file with a corrupt head, whose kind is unknown
// when the heads are recounted. The head must not be attributed to a former name that the file does
// not contain.
func TestDamage_Head_FormerNames(t *testing.T) {
	k := ledger.Kind(-1)
	path := ledger.File(t, k, nil, 2, "a", "b")
	dbfile.CorruptValues(t, path, "machines", "b")
	dbfile.Edit(t, path, func(tx *bolt.Tx) error { return tx.Bucket([]byte("counters")).Delete([]byte("heads")) })
	k.Name, k.FormerNames = "book", []string{"never used", "ledger"}
	_, s := ledger.Reopen(t, path, k, nil)
	ledger.AssertState(t, s, "a", 2)
}
