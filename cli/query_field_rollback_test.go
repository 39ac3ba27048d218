//go:build slow

package cli_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// TestQueryField_RolledBackTwice follows a game of package keep that version 3 creates, and that its
// rollback deletes. Version 2 cannot read the game, so its own rollback stores an empty state and
// deletes that. Neither of those records may show a value.
func TestQueryField_RolledBackTwice(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "t.db")
	unchanged := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	start := func(major uint16) (*savepoint.DB, *keep.Store[tin], keep.Kind[tin]) {
		kind := keep.Kind[tin]{Name: "tin", Version: savepoint.V(major, 0, 0)}
		for from := uint16(1); from < major; from++ {
			m := keep.Migration{From: savepoint.V(from, 0, 0), To: savepoint.V(from+1, 0, 0), Up: unchanged, Down: unchanged}
			kind.Migrations = append(kind.Migrations, m)
		}
		db := openLogged(t, path, true)
		return db, must(keep.Register(db, kind)), kind
	}
	rollBack := func(db *savepoint.DB, s *keep.Store[tin], o savepoint.MigrateOptions) {
		require.Empty(t, must(s.Machines().Migrate(ctx, o)).Failed)
		require.NoError(t, db.Close())
	}
	db, s, _ := start(3)
	must(s.Save(ctx, "a", &tin{Coins: 3}))
	rollBack(db, s, savepoint.MigrateOptions{To: v2, Restore: true, TakeBack: true})
	db, s, _ = start(2)
	rollBack(db, s, savepoint.MigrateOptions{To: v1})
	db, _, kind := start(1)

	check := func(options ...cli.Option) {
		t.Helper()
		code, lines, output := ledger(t, options, path, "Coins")
		assert.Equal(t, 1, code, output)
		assert.Equal(t, []string{"a 1 ?", "a 2 ?", "a 3 ?"}, lines, "version 1 cannot read what version 3 wrote")
	}
	assert.Equal(t, []string{"3 (migrated) (state): {}", "4 (deleted) {}"}, loggedLines(t, nil, "log", path, "a")[2:])
	check() // through the server
	require.NoError(t, db.Close())
	check(cli.KeepKind(kind))
	assert.Equal(t, []string{"a 1 Coins >3", "a 2 Coins 3>"}, wholeLedger(t, nil, path, "Coins"))
}
