package postgres_test

import (
	"context"
	"errors"
	"log"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/project"
)

type Game struct {
	Players []string
	Moves   int
}

type Joined struct{ Player string }

func (e Joined) Apply(g *Game, _ savepoint.Meta) error {
	g.Players = append(g.Players, e.Player)
	return nil
}

type Moved struct{}

func (Moved) Apply(g *Game, _ savepoint.Meta) error {
	g.Moves++
	return nil
}

var gameKind = savepoint.Kind[Game]{Name: "game", Events: savepoint.Events[Game]{"joined": Joined{}, "moved": Moved{}}}

const playersSchema = `
	CREATE TABLE IF NOT EXISTS player_games (player text, shard text, game text, PRIMARY KEY (player, game, shard));
	CREATE INDEX IF NOT EXISTS player_games_by_game ON player_games (shard, game)`

// gamesOf returns the games of a player in all shards.
func gamesOf(ctx context.Context, sql *pgxpool.Pool, player string) ([]string, error) {
	rows, _ := sql.Query(ctx, `SELECT game FROM player_games WHERE player = $1 ORDER BY game`, player)
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// A playerIndex maintains the rows of one shard.
type playerIndex struct {
	sql   *pgxpool.Pool
	shard string
	games *savepoint.Store[Game]
}

// refresh replaces the rows of a game with its current players. A deleted or purged game has none.
// It copies the state instead of applying each record, so repeated records, undos and deletes need
// no code of their own. Under SnapshotOnly there are no records, so call it after each write that
// changes the players.
func (x playerIndex) refresh(ctx context.Context, id string) error {
	return pgx.BeginFunc(ctx, x.sql, func(tx pgx.Tx) error {
		// Lock before Load, so that an earlier state cannot overwrite a later one.
		if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext($1), hashtext($2))`, x.shard, id); err != nil {
			return err
		}
		game, err := x.games.Load(ctx, id)
		if errors.Is(err, savepoint.ErrQuarantined) {
			return nil // Keep the rows of a corrupt game.
		} else if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
			return err
		}
		if _, err := tx.Exec(ctx, `DELETE FROM player_games WHERE shard = $1 AND game = $2`, x.shard, id); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `INSERT INTO player_games SELECT DISTINCT unnest($3::text[]), $1::text, $2::text`, x.shard, id, game.Value.Players)
		return err
	})
}

// run refreshes each game whose players may have changed, until ctx is canceled. If you restore a
// shard without the table, delete the shard's rows and run the projection under a new name.
func (x playerIndex) run(ctx context.Context) error {
	handle := func(ctx context.Context, records []savepoint.AnyRecord) error {
		for _, r := range records {
			// Anything but a move counts, including an undo and a delete. A purge has no ID.
			if _, move := r.Event.(Moved); !move && r.ID != "" {
				if err := x.refresh(ctx, r.ID); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return project.Run(ctx, x.games.DB(), "players", handle, &project.Options{
		Kinds: []string{"game"},
		// The current state also makes up for records that are compacted or unreadable.
		Aside: func(r savepoint.AnyRecord, _ error) error { return handle(ctx, []savepoint.AnyRecord{r}) },
	})
}

// sweep removes the rows of purged games.
func (x playerIndex) sweep(ctx context.Context) error {
	var id string
	unseen := map[string]bool{}
	rows, _ := x.sql.Query(ctx, `SELECT DISTINCT game FROM player_games WHERE shard = $1`, x.shard)
	if _, err := pgx.ForEachRow(rows, []any{&id}, func() error { unseen[id] = true; return nil }); err != nil {
		return err
	}
	for head, err := range x.games.List(ctx, savepoint.ListOptions{}) {
		if err != nil && head.ID == "" {
			return err
		}
		delete(unseen, head.ID)
	}
	for id := range unseen {
		if err := x.refresh(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// The owner of each shard maintains one table for all shards, in which any process can look up the
// games of a player.
func Example_gamesOfPlayer() {
	const url, shard = "postgres://game@db.example/games", "eu-17"
	ctx := context.Background()
	e, err := postgres.Open(ctx, url, postgres.Options{Shard: shard})
	if err != nil {
		log.Fatal(err)
	}
	db, err := savepoint.Open(shard, &savepoint.Options{Engine: e})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	games, err := savepoint.Register(db, gameKind)
	if err != nil {
		log.Fatal(err)
	}
	sql, err := pgxpool.New(ctx, url+"?pool_max_conns=1")
	if err == nil {
		_, err = sql.Exec(ctx, playersSchema)
	}
	if err != nil {
		log.Fatal(err)
	}
	index := playerIndex{sql, shard, games}
	go func() { log.Print(index.run(ctx)) }()
	if err := index.sweep(ctx); err != nil {
		log.Print(err)
	}
	log.Print(gamesOf(ctx, sql, "ann"))
}
