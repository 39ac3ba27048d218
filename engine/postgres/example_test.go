package postgres_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// A server owns a shard. Once the database is open, the code is the same as for a file.
func Example() {
	e, err := postgres.Open(context.Background(), "postgres://game@db.example/games", postgres.Options{
		Shard: "eu-17",
		Addr:  "10.0.0.5:7350", // where players reach this process
	})
	if err != nil {
		log.Fatal(err) // matches savepoint.ErrLocked if another process owns the shard
	}
	opts, err := savepoint.FromEnv(&savepoint.Options{Engine: e})
	if err != nil {
		log.Fatal(err)
	}
	db, err := savepoint.Open("eu-17", opts)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close() // another process can take over the shard immediately
}

// A gateway looks up the server that hosts a game.
func ExampleOwnerOf() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, "postgres://gateway@db.example/games")
	if err != nil {
		log.Fatal(err)
	}
	shard := fmt.Sprintf("eu-%d", engine.ShardOf("liap", "game-4711", 64))
	addr, until, err := postgres.OwnerOf(ctx, pool, shard)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s is served by %s, at least for %v\n", shard, addr, time.Until(until))
}
