package operations_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Head_AndTheLastHeader recovers or purges a machine whose head is corrupt, and whose last
// block does not show which machine and seq it belongs to.
func TestDamage_Head_AndTheLastHeader(t *testing.T) {
	t.Parallel()
	harms := map[string]func(v []byte) []byte{
		"number":    func(v []byte) []byte { v[19] ^= 0x10; return v },
		"seq":       func(v []byte) []byte { v[27] ^= 0x10; return v },
		"zeros":     func(v []byte) []byte { return make([]byte, len(v)) },
		"truncated": func(v []byte) []byte { return v[:10] },
	}
	for name, harm := range harms {
		corrupt := func(t *testing.T) string {
			path := ledger.File(t, ledger.Kind(-1), nil, 3, "a")
			dbfile.Edit(t, path, func(tx *bolt.Tx) error {
				key := dbfile.ValueKey(t, tx, "a", 3)
				return tx.Bucket([]byte("events")).Put(key, harm(dbfile.Value(t, tx, "events", key)))
			})
			dbfile.CorruptValues(t, path, "machines", "a")
			return path
		}
		t.Run(name+"/Recover", func(t *testing.T) {
			path := corrupt(t)
			db, s := ledger.Reopen(t, path, ledger.Kind(-1), nil)
			rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
			require.NoError(t, err)
			assert.Equal(t, []uint64{2, 3, 3, 4}, []uint64{rep.Seq, rep.LostFrom, rep.LostTo, rep.Restored})
			ledger.Write(t, s, "a", 3, 3)
			require.NoError(t, db.Close())

			_, s = ledger.Reopen(t, path, ledger.Kind(-1), nil)
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err)
			assert.Equal(t, ledger.After(3), st.Value)
		})
		t.Run(name+"/Purge", func(t *testing.T) {
			_, s := ledger.Reopen(t, corrupt(t), ledger.Kind(-1), nil)
			require.NoError(t, s.Purge(t.Context(), "a"))
			_, err := s.Load(t.Context(), "a")
			assert.ErrorIs(t, err, savepoint.ErrNotFound)
		})
	}
}

// TestDamage_Head_AndALongLastBlock has records after the latest snapshot, in the corrupt block that
// the snapshot lies in. Nothing shows them, but no read may take the snapshot for the latest state.
func TestDamage_Head_AndALongLastBlock(t *testing.T) {
	t.Parallel()
	k, path := ledger.Kind(3), filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, k, nil)
	ledger.Write(t, s, "a", 1, 5)
	require.NoError(t, db.Close())
	require.Equal(t, []uint64{1}, dbfile.Blocks(t, path, "a"))
	dbfile.CorruptFirst(t, path)
	dbfile.CorruptValues(t, path, "machines", "a")

	db, s = ledger.Reopen(t, path, k, nil)
	_, err := s.Load(t.Context(), "a")
	assert.ErrorIs(t, err, savepoint.ErrCorrupt)
	for seq := range uint64(6) {
		_, err = s.At(t.Context(), "a", savepoint.AtSeq(seq))
		assert.ErrorIs(t, err, savepoint.ErrCorrupt, "At %d", seq)
		for _, newest := range []bool{false, true} {
			err = nil
			for _, err = range s.Events(t.Context(), "a", savepoint.EventRange{After: seq, Newest: newest}) {
			}
			assert.ErrorIs(t, err, savepoint.ErrCorrupt, "Events after %d", seq)
		}
	}
	_, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
	assert.ErrorIs(t, err, savepoint.ErrCorrupt)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	assert.Equal(t, report.Partial, rep.Status)
	ledger.Write(t, s, "a", 4, 4)
	require.NoError(t, db.Close())
	_, s = ledger.Reopen(t, path, k, nil)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(4), st.Value)
	_, err = s.Verify(t.Context(), "a")
	assert.ErrorIs(t, err, savepoint.ErrCorrupt)
}

// TestDamage_Head_AndTheOnlySnapshot recovers a machine of which only the copy of its base is left.
func TestDamage_Head_AndTheOnlySnapshot(t *testing.T) {
	t.Parallel()
	k := ledger.Kind(3)
	path := ledger.File(t, k, nil, 3, "a")
	db, s := ledger.Reopen(t, path, k, nil)
	_, err := s.Compact(t.Context(), "a", savepoint.AtSeq(3))
	require.NoError(t, err)
	require.NoError(t, db.Close())
	dbfile.Edit(t, path, func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("snapshots")).Delete(dbfile.ValueKey(t, tx, "a", 3))
	})
	dbfile.CorruptValues(t, path, "machines", "a")
	_, s = ledger.Reopen(t, path, k, nil)
	rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	assert.EqualValues(t, 4, rep.Restored)
	st, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, ledger.After(3), st.Value)
}
