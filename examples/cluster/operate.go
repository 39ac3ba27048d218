package main

import (
	"context"

	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/engine/transfer"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// operate runs a command such as show or recover, and exits.
func operate() {
	cli.Main(cli.Kind(stored.Kind()), cli.OnShards(openShard))
}

func openShard(ctx context.Context, url, shard string, write bool) (transfer.Target, error) {
	e, err := postgres.Open(ctx, url, postgres.Options{Shard: shard, ReadOnly: !write})
	if err != nil {
		return nil, err
	}
	return e, nil
}
