//go:build slow

package rollback_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
)

func TestCommand_AcceptLossAndCancel(t *testing.T) {
	for _, running := range []bool{true, false} {
		k := purseKind[widerPurse](v2)
		games, path := upgraded(t, k)
		_, err := games.Migrate(t.Context(), back)
		assert.ErrorContains(t, err, "would lose the values of Extra")
		assert.ErrorContains(t, err, "add a migration of the state with a Down, or accept the loss")
		assert.Equal(t, 2, must(games.Migrate(t.Context(), sp.MigrateOptions{To: v1, AcceptLoss: true})).Migrated)
		if !running {
			require.NoError(t, games.DB().Close())
		}
		assert.Contains(t, command(t, 0, []string{"migrate", path, "-dry-run"}, cli.Kind(k)), "is pending")
		out := command(t, 0, []string{"migrate", path, "-yes"}, cli.Kind(k))
		assert.Contains(t, out, "2 machines got back")
		assert.Contains(t, out, "is abandoned")
	}
	t.Run("only deleted games", commandAfterOnlyDeletedGames)
}

// The rollback deletes the only game, which keeps the newer version.
func commandAfterOnlyDeletedGames(t *testing.T) {
	for _, olderStarted := range []bool{false, true} {
		ctx, path := t.Context(), filepath.Join(t.TempDir(), "games.db")
		startOlder := func() {
			db := must(sp.Open(path, nil))
			defer db.Close()
			_, err := keep.Register(db, keep.Kind[table]{Name: "table"})
			require.NoError(t, err)
		}
		revive := func(id string) (int, string) {
			var out strings.Builder
			code := cli.Run(ctx, []string{"recover", path, id, "-to", "1", "-take-back", "-yes"}, nil, &out, &out)
			return code, out.String()
		}
		db := must(sp.Open(path, nil))
		tables := must(keep.Register(db, keep.Kind[table]{Name: "table"}))
		must(tables.Save(ctx, "old", &table{&player{score: 1}}))
		must(tables.Machines().Delete(ctx, "old"))
		require.NoError(t, db.Close())

		db = must(sp.Open(path, nil))
		tables = registerTables(db)
		must(tables.Save(ctx, "new", &table{&player{score: 2}}))
		must(tables.Machines().Migrate(ctx, takeBack))
		require.NoError(t, db.Close())
		if olderStarted {
			startOlder()
		}

		code, out := revive("new")
		assert.NotZero(t, code, out)
		assert.Contains(t, out, "not saved by version 1.0.0")
		startOlder()
		code, out = revive("old")
		assert.Zero(t, code, out)
		startOlder()
	}
}
