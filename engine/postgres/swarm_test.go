package postgres_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/internal/test/swarm"
)

// TestSwarm runs random combinations of features on owned and shared shards, and compares the
// results with a model. Each seed has a shard of its own.
func TestSwarm(t *testing.T) {
	swarm.Run(t, swarm.Config{Quick: 4, Cover: 40, Engine: &swarm.Engine{
		Start: func(t *testing.T) string { return server(t).url("") },
		Open:  openSwarmShard,
		Drop:  dropSwarmShard,
	}})
}

func openSwarmShard(l swarm.Location) (engine.Engine, error) {
	o := postgres.Options{Shard: l.Name, Shared: l.Shared, ReadOnly: l.ReadOnly, Wait: time.Minute}
	if l.Doomed {
		o.Lease = leaseOfTests
	}
	return postgres.Open(context.Background(), l.Address, o)
}

func dropSwarmShard(l swarm.Location) error {
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, l.Address)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, "DROP SCHEMA IF EXISTS "+pgx.Identifier{l.Name}.Sanitize()+" CASCADE")
	return err
}
