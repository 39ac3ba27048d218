package operations_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Head_AndTheLastBlock recovers a machine whose head and last block of events are corrupt,
// and whose latest snapshot lies in that block. Nothing shows a record after that snapshot.
func TestDamage_Head_AndTheLastBlock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		snapshots []uint64 // the corrupt ones
		restored  int
	}{
		"intact snapshot":  {restored: 3},
		"corrupt snapshot": {snapshots: []uint64{3}, restored: 2},
	} {
		t.Run(name, func(t *testing.T) {
			k := ledger.Kind(3)
			path := ledger.File(t, k, nil, 3, "a")
			dbfile.CorruptValues(t, path, "events", "a", 3)
			dbfile.CorruptValues(t, path, "snapshots", "a", c.snapshots...)
			dbfile.CorruptValues(t, path, "machines", "a")

			db, s := ledger.Reopen(t, path, k, nil)
			rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
			require.NoError(t, err)
			assert.EqualValues(t, 4, rep.Restored)
			ledger.Write(t, s, "a", c.restored+1, c.restored+1)
			require.NoError(t, db.Close())

			_, s = ledger.Reopen(t, path, k, nil)
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err)
			assert.Equal(t, ledger.After(c.restored+1), st.Value)
		})
	}
}
