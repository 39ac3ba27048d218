package postgres_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestGamesOfPlayer runs the example from docs/SCALING.md on three shards.
func TestGamesOfPlayer(t *testing.T) {
	ctx, prefix := t.Context(), newShard()
	schema := strings.ReplaceAll(prefix, "-", "_players_")
	sql, err := pgxpool.New(ctx, server(t).url("&pool_max_conns=1&search_path="+schema))
	require.NoError(t, err)
	t.Cleanup(sql.Close)
	_, err = sql.Exec(ctx, "CREATE SCHEMA "+schema+";"+playersSchema)
	require.NoError(t, err)

	var indexes [3]playerIndex
	var stops [3]func()
	openAll := func() {
		for i := range indexes {
			shard := fmt.Sprint(prefix, "-", i)
			db, err := savepoint.Open(shard, &savepoint.Options{Engine: open(t, postgres.Options{Shard: shard}), Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			t.Cleanup(func() { db.Close() })
			games, err := savepoint.Register(db, gameKind)
			require.NoError(t, err)
			indexes[i] = playerIndex{sql, shard, games}
		}
	}
	runAll := func() {
		for i, x := range indexes {
			stops[i] = inBackground(t, x.run)
		}
	}
	of := func(id string) playerIndex { return indexes[engine.ShardOf("game", id, len(indexes))] }
	must := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
	play := func(id string, e savepoint.Event[Game]) { t.Helper(); must(of(id).games.Append(ctx, id, e)) }
	expect := func(player, want string) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			games, err := gamesOf(ctx, sql, player)
			require.NoError(t, err)
			require.Equal(t, want, strings.Join(games, ""))
		}, time.Minute, 5*time.Millisecond)
	}

	openAll()
	runAll()
	used := map[string]bool{}
	for _, id := range strings.Split("abcdefgh", "") {
		play(id, Joined{"bob"})
		play(id, Moved{})
		play(id, Joined{"ann"})
		used[of(id).shard] = true
	}
	require.Len(t, used, len(indexes))
	expect("ann", "abcdefgh")

	must(of("a").games.Update(ctx, "a", func(m *savepoint.Machine[Game]) error { return m.RevertTo(savepoint.BeforeLast()) }))
	must(of("b").games.Delete(ctx, "b"))
	must(of("c").games.Delete(ctx, "c"))
	play("c", Joined{"cid"}) // a new game under a deleted ID
	expect("ann", "defgh")
	expect("bob", "adefgh")
	expect("cid", "c")

	require.NoError(t, of("d").games.Purge(ctx, "d"))
	require.NoError(t, of("d").refresh(ctx, "d"))
	expect("ann", "efgh")

	// The shards get new owners, which write before their projections run.
	for i, x := range indexes {
		stops[i]()
		require.NoError(t, x.games.DB().Close())
	}
	openAll()
	require.NoError(t, of("e").games.Purge(ctx, "e"))
	play("x", Joined{"ann"})
	require.NoError(t, of("x").games.Purge(ctx, "x"))
	play("y", Joined{"ann"})
	play("y", Moved{})
	play("y", Moved{})
	must(of("y").games.Compact(ctx, "y", savepoint.Latest()))
	runAll()
	expect("ann", "efghy")
	for _, x := range indexes {
		require.NoError(t, x.sweep(ctx))
	}
	expect("ann", "fghy")
	expect("bob", "afgh")
}
