//go:build slow

package removal_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestOutside_TwoDatabases has two databases with the same machine IDs share their external
// directories. Whatever one of them does, the other keeps all its machines and archived records.
func TestOutside_TwoDatabases(t *testing.T) {
	dir := t.TempDir()
	rng := rand.New(rand.NewPCG(long.Seed(t), 1))
	type server struct {
		db     *savepoint.DB
		s      *savepoint.Store[ledger.State]
		length map[string]int
	}
	servers := make([]server, 2)
	for i := range servers {
		s := &servers[i]
		s.db, s.s = ledger.Reopen(t, filepath.Join(dir, fmt.Sprint(i, ".db")), ledger.Erasable(), dbtest.OutsideIn(dir))
		s.length = map[string]int{}
	}
	for range long.N(t, 150, 5000) {
		i := rng.IntN(len(servers))
		s, id := &servers[i], fmt.Sprint("table-", rng.IntN(3))
		n := s.length[id]
		switch k := rng.IntN(10); {
		case n == 0 || k < 5:
			more := 1 + rng.IntN(12)
			ledger.Write(t, s.s, id, n+1, n+more)
			s.length[id] = n + more
		case k < 7:
			_, err := s.s.Compact(t.Context(), id, savepoint.AtSeq(uint64(1+rng.IntN(n))))
			require.True(t, err == nil || assert.ErrorIs(t, err, savepoint.ErrCompacted))
		case k == 7:
			_, err := s.s.Unarchive(t.Context(), id)
			require.NoError(t, err)
			require.Len(t, ledger.History(t, s.s, id, savepoint.EventRange{}).Seqs, n)
		case k == 8:
			require.NoError(t, s.s.Purge(t.Context(), id))
			delete(s.length, id)
		default:
			require.NoError(t, s.db.Close())
			s.db, s.s = ledger.Reopen(t, s.db.Path(), ledger.Erasable(), dbtest.OutsideIn(dir))
		}
		for i := range servers {
			for id, n := range servers[i].length {
				ledger.AssertState(t, servers[i].s, id, n)
			}
		}
	}
	for i := range servers {
		for id := range servers[i].length {
			require.NoError(t, servers[i].s.Purge(t.Context(), id))
		}
		require.NoError(t, servers[i].db.Close())
	}
	for _, name := range []string{"keys", "archive", "mirror"} {
		left, err := filepath.Glob(filepath.Join(dir, name, "*", "*", "*"))
		require.NoError(t, err)
		assert.Empty(t, left, "all is purged")
	}
}

// TestOutside_Copy checks that a copy of a database can read the original's external data. A copy
// at the original's path becomes the original, and Purge makes its machines unreadable everywhere.
// At any other path, Purge leaves what the original may need, unless Options.OnlyUser is set.
func TestOutside_Copy(t *testing.T) {
	for _, place := range []string{"in its place", "renamed original", "elsewhere"} {
		t.Run(place, func(t *testing.T) {
			dir := t.TempDir()
			path, saved, o := filepath.Join(dir, "games.db"), filepath.Join(dir, "saved.db"), dbtest.OutsideIn(dir)
			db, s := ledger.Reopen(t, path, ledger.Erasable(), o)
			ledger.Write(t, s, "a", 1, 12)
			ledger.Write(t, s, "b", 1, 12)
			_, err := s.Compact(t.Context(), "a", savepoint.AtSeq(6))
			require.NoError(t, err)
			_, err = db.BackupFile(t.Context(), saved)
			require.NoError(t, err)
			require.NoError(t, db.Close())
			original, copied := path, filepath.Join(dir, "test.db")
			if place != "elsewhere" {
				original, copied = filepath.Join(dir, "old.db"), path
				require.NoError(t, os.Rename(path, original))
			}
			b, err := os.ReadFile(saved)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(copied, b, 0o600))
			of := copied
			if place == "renamed original" {
				of = original
			}

			db, s = ledger.Reopen(t, of, ledger.Erasable(), o)
			ledger.Write(t, s, "new", 1, 3)
			require.NoError(t, s.Purge(t.Context(), "new"), "it has made the key itself")
			err = s.Purge(t.Context(), "a")
			if place != "in its place" {
				dbtest.AssertError(t, err, keystore.ErrNoKey, "copy", "games.db", "Options.OnlyUser")
				ledger.AssertState(t, s, "a", 12)
				_, err = s.Unarchive(t.Context(), "a")
				require.NoError(t, err)
				require.NoError(t, db.Close())
				only := *o
				only.OnlyUser = true
				db, s = ledger.Reopen(t, of, ledger.Erasable(), &only)
				err = s.Purge(t.Context(), "a")
			}
			require.NoError(t, err)
			require.NoError(t, db.Close())
			db, s = ledger.Reopen(t, saved, ledger.Erasable(), o)
			_, err = s.Load(t.Context(), "a")
			require.ErrorIs(t, err, keystore.ErrNoKey, "nobody can read it")
			ledger.AssertState(t, s, "b", 12)
			require.NoError(t, db.Close())
		})
	}
}

// TestOutside_VacuumedAndMoved checks that a vacuumed file counts as the same database, not as a
// copy.
func TestOutside_VacuumedAndMoved(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	path := filepath.Join(dir, "game.db")
	db, s := ledger.Reopen(t, path, ledger.Erasable(), dbtest.OutsideIn(dir))
	if ownership.PlaceOf(path).Born == 0 || runtime.GOOS == "windows" {
		t.Skip("files have no time of birth here, or cannot be replaced")
	}
	_, err := s.Append(ctx, "a", playing(1, "ann"))
	require.NoError(t, err)
	_, err = db.Vacuum(ctx)
	require.NoError(t, err)
	require.NoError(t, db.Close())
	require.NoError(t, os.Rename(path, path+".moved"))
	_, s = ledger.Reopen(t, path+".moved", ledger.Erasable(), dbtest.OutsideIn(dir))
	require.NoError(t, s.Purge(ctx, "a"))
}
