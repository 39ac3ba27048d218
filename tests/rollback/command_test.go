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
		if !running {
			require.NoError(t, games.DB().Close())
		}
		run := func(succeeds bool, want string, args ...string) {
			var out strings.Builder
			code := cli.Run(t.Context(), append([]string{"migrate", path, "-yes"}, args...), strings.NewReader(""), &out, &out, cli.Kind(k))
			assert.Equal(t, succeeds, code == 0, "%v: %s", args, &out)
			assert.Contains(t, out.String(), want)
		}
		run(false, "would lose the values of Extra", "-to", "1.0.0")
		run(false, "add a migration of the state with a Down, or accept the loss", "-to", "1.0.0")
		run(true, "2 migrated", "-to", "1.0.0", "-accept-loss")
		run(true, "0 migrated", "-to", "1.0.0") // Opening the file has not canceled the rollback.
		run(true, "2 machines got back")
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
