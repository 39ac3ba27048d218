//go:build slow

package operations_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Blocks corrupts each block of events in turn, with many events per block. It checks
// that:
//
//   - the corruption is detected, and other machines keep working;
//   - the states before the block can be read;
//   - the gap covers exactly the block;
//   - a partial recovery discards the records from the block onward.
func TestDamage_Blocks(t *testing.T) {
	t.Parallel()
	k := ledger.Kind(-1)
	const n = 600
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, k, nil)
	ledger.Write(t, s, "a", 1, n)
	ledger.Write(t, s, "b", 1, n)
	require.NoError(t, db.Close())
	firsts := dbfile.Blocks(t, path, "a")
	require.Greater(t, len(firsts), 3)
	require.Less(t, len(firsts), n/10)
	for i, first := range firsts {
		last := uint64(n)
		if i+1 < len(firsts) {
			last = firsts[i+1] - 1
		}
		path := dbfile.Copied(t, path)
		dbfile.Edit(t, path, func(tx *bolt.Tx) error {
			key := dbfile.ValueKey(t, tx, "a", first)
			return tx.Bucket([]byte("events")).Put(key, dbfile.Harm(dbfile.Value(t, tx, "events", key)))
		})
		db, s := ledger.Reopen(t, path, k, nil)
		_, err := s.Load(t.Context(), "a")
		dbtest.AssertError(t, err, savepoint.ErrQuarantined, `"a"`, "event")
		ledger.AssertState(t, s, "b", n)
		st, err := s.At(t.Context(), "a", savepoint.AtSeq(first-1))
		require.NoError(t, err)
		assert.Equal(t, ledger.After(int(first-1)), st.Value)
		g := ledger.History(t, s, "a", savepoint.EventRange{})
		require.Len(t, g.Gaps, 1)
		assert.Equal(t, [2]uint64{first, last}, [2]uint64{g.Gaps[0].From, g.Gaps[0].To})
		assert.Equal(t, slices.Concat(ledger.FromTo(1, first-1), ledger.FromTo(last+1, n)), g.Seqs)
		rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
		require.NoError(t, err)
		assert.Equal(t, []uint64{first - 1, n, first, n}, []uint64{rep.Seq, rep.Head, rep.LostFrom, rep.LostTo})
		st, err = s.Load(t.Context(), "a")
		require.NoError(t, err)
		assert.Equal(t, ledger.After(int(first-1)), st.Value)
		require.NoError(t, db.Close())
	}
}
