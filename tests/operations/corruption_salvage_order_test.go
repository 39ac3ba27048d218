//go:build slow

package operations_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_SalvageWriteOrder checks that the later of two writes in one journal record wins. The
// first write after an upgrade always shares a record with the migration of its machine.
func TestDamage_SalvageWriteOrder(t *testing.T) {
	type store = *savepoint.Store[ledger.State]
	tag := func(t *testing.T, s store, id string) {
		_, err := s.Snapshot(t.Context(), id, savepoint.Tag("kept"))
		require.NoError(t, err)
	}
	snapshots := func(t *testing.T, s store, id string) (all []string) {
		for info, err := range s.Snapshots(t.Context(), id, savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			all = append(all, fmt.Sprint(info.Seq, info.Tags))
		}
		return all
	}
	// A snapshot inherits tags only if the head knows of the snapshot that it replaces.
	inherited := func(t *testing.T, s store, id string) []string {
		info, err := s.Snapshot(t.Context(), id)
		require.NoError(t, err)
		return info.Tags
	}
	ids := make([]string, 32) // enough that an arbitrary order cannot pass by luck
	for i := range ids {
		ids[i] = fmt.Sprint("game-", i)
	}
	for _, c := range []struct {
		name     string
		strategy savepoint.Strategy
		write    func(*testing.T, store, string)
		observe  func(*testing.T, store, string) []string
	}{
		{"replaced snapshot", savepoint.Hybrid, tag, snapshots},
		{"pruned snapshot", savepoint.Hybrid, func(t *testing.T, s store, id string) { ledger.Write(t, s, id, 2, 2) }, snapshots},
		{"replaced head", savepoint.EventSourced, tag, inherited},
	} {
		for _, erasable := range []bool{false, true} { // erasable machines are copied without being read
			t.Run(fmt.Sprintf("%s, erasable %t", c.name, erasable), func(t *testing.T) {
				long.Sample(t, !erasable && c.name == "replaced snapshot")
				path := filepath.Join(t.TempDir(), "game.db")
				o := &savepoint.Options{Journal: 4 << 20, KeyStore: keystore.Dir(t.TempDir()), Now: func() time.Time { return time.Unix(1e9, 0) }}
				k := ledger.Kind(1)
				k.Version, k.Strategy, k.Erasable, k.Snapshot.Keep = savepoint.V(1, 0, 0), c.strategy, erasable, 1
				db, s := ledger.Reopen(t, path, k, o)
				for _, id := range ids {
					ledger.Write(t, s, id, 1, 1)
				}
				require.NoError(t, db.Close())

				k.Version = savepoint.V(2, 0, 0)
				k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version,
					Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
				_, s = ledger.Reopen(t, path, k, o)
				for _, id := range ids {
					c.write(t, s, id)
				}
				_, err := salvage.File(t.Context(), dbfile.Copied(t, path), path+".new", nil)
				require.NoError(t, err)

				_, salvaged := ledger.Reopen(t, path+".new", k, o)
				for _, id := range ids {
					require.Equal(t, c.observe(t, s, id), c.observe(t, salvaged, id), id)
				}
				ledger.Write(t, salvaged, "new", 1, 1)
				require.Greater(t, dbtest.Load(t, salvaged, "new").Pos, dbtest.Load(t, salvaged, ids[len(ids)-1]).Pos, "a position is used twice")
			})
		}
	}
}
