//go:build slow

package rollback_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
)

// overtimeKinds returns two releases of the same version. Only the second has the phase "overtime".
func overtimeKinds() (without, with keep.Kind[pot]) {
	without = keep.Kind[pot]{Name: "pot", Phase: func(p *pot) string { return p.Stage }, Legal: map[string][]string{"open": {"over"}}}
	with = without
	with.Legal = map[string][]string{"open": {"overtime"}, "overtime": {"over"}}
	return without, with
}

// saveStages saves a game once in each stage, and returns the database, which is still open.
func saveStages(t *testing.T, path string, k keep.Kind[pot], id string, stages ...string) *sp.DB {
	db := openServed(t, path)
	pots, game := must(keep.Register(db, k)), new(pot)
	for _, game.Stage = range stages {
		must(pots.Save(t.Context(), id, game))
	}
	return db
}

func requireStarts(t *testing.T, path string, k keep.Kind[pot]) {
	t.Helper()
	db := openServed(t, path)
	_, err := keep.Register(db, k)
	require.NoError(t, err)
	require.NoError(t, db.Close())
}

// importGame exports the file from and imports it into the file to.
func importGame(t *testing.T, from, to string, k keep.Kind[pot]) {
	var export, log strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"export", from}, strings.NewReader(""), &export, &log), "%s", &log)
	status := cli.Run(t.Context(), []string{"import", to, "-"}, strings.NewReader(export.String()), &log, &log, cli.KeepKind(k))
	require.Zero(t, status, "%s", &log)
}

// An import of an unrelated game must leave the phases that the rollback has permitted.
func TestPrevious_ImportKeepsThePermission(t *testing.T) {
	without, with := overtimeKinds()
	path, other := shortPath(t), shortPath(t)
	db := saveStages(t, path, with, "g", "open", "overtime", "over")
	rollBack(t, path, cli.KeepKind(without))
	require.NoError(t, db.Close())

	db = openServed(t, path)
	must(must(keep.Register(db, without)).Machines().Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(2)}))
	require.NoError(t, db.Close())
	requireStarts(t, path, without)

	require.NoError(t, saveStages(t, other, without, "h", "open").Close())
	importGame(t, other, path, without)
	requireStarts(t, path, without)
}

// Only a running release can say which phases it has. After a rollback of the closed file, the
// previous release may lack just the phases that games are in, so no game may return to another.
func TestPrevious_RecoverToANewPhase(t *testing.T) {
	without, with := overtimeKinds()
	for _, closed := range []bool{false, true} {
		path := shortPath(t)
		db := saveStages(t, path, with, "g", "open", "overtime", "over")
		if closed {
			require.NoError(t, db.Close())
		}
		rollBack(t, path, cli.KeepKind(without))
		if !closed {
			require.NoError(t, db.Close())
		}

		db = openServed(t, path)
		_, err := must(keep.Register(db, without)).Machines().Recover(t.Context(), "g", sp.RecoverOptions{To: sp.AtSeq(2)})
		if closed {
			assert.ErrorIs(t, err, sp.ErrIllegal)
		} else {
			assert.NoError(t, err)
		}
		require.NoError(t, db.Close())
		requireStarts(t, path, without)
	}
}

// A newer release without Legal can lead a game into a new phase after the command rollback. The
// rollback permits that phase too, and an import before the previous release starts must keep it.
func TestPrevious_ImportKeepsThePermissionForALatePhase(t *testing.T) {
	for _, name := range []string{"without import", "with import"} {
		t.Run(name, func(t *testing.T) {
			without, with := overtimeKinds()
			with.Legal = nil
			path, other := shortPath(t), shortPath(t)
			db := openServed(t, path)
			pots, game := must(keep.Register(db, with)), &pot{Stage: "open"}
			must(pots.Save(t.Context(), "g", game))
			rollBack(t, path, cli.KeepKind(without))
			game.Stage = "overtime"
			must(pots.Save(t.Context(), "g", game))
			require.NoError(t, db.Close())

			if name == "with import" {
				require.NoError(t, saveStages(t, other, without, "h", "open").Close())
				importGame(t, other, path, without)
			}
			requireStarts(t, path, without)
		})
	}
}
