// Savepoint-copy copies a savepoint database from a file to a shard in PostgreSQL, or back:
//
//	savepoint-copy game.db postgres://game@db.example/games -shard eu-17
//	savepoint-copy postgres://game@db.example/games new.db -shard eu-17
//
// Run "savepoint-copy -help" for details.
package main

import (
	"context"

	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/engine/transfer"
)

func main() { cli.Main(cli.Copies("postgres://game@db.example/games", open)) }

func open(ctx context.Context, url, shard string, write bool) (transfer.Target, error) {
	e, err := postgres.Open(ctx, url, postgres.Options{Shard: shard, ReadOnly: !write})
	if err != nil {
		return nil, err
	}
	return e, nil
}
