package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// shards is the number of databases that the games are spread over. Each is owned by one server at
// a time. Changing the number would require moving games, so a fleet starts with more shards than
// it will ever have servers.
const shards = 4

// shardOf returns the shard of a game.
func shardOf(id string) int { return engine.ShardOf("liaptui", id, shards) }

// schema returns the name of a shard in PostgreSQL.
func schema(shard int) string { return fmt.Sprintf("games_%d", shard) }

// shard is a shard that this server owns or is waiting for.
type shard struct {
	games *savepoint.Store[game.Game] // nil while the server waits for it
	ctx   context.Context             // canceled when the server releases or loses the shard
	end   context.CancelFunc
}

// own waits until the previous owner is gone, opens the shard, and calls opened. It closes the
// shard when s.ctx is canceled. It cancels s.ctx itself if another server takes over the shard
// because this one did not renew its lease in time.
func (s *shard) own(url string, o postgres.Options, opened func(*savepoint.Store[game.Game])) error {
	e, err := postgres.Open(s.ctx, url, o)
	if err != nil {
		return err
	}
	opts, err := savepoint.FromEnv(&savepoint.Options{Engine: e, Admin: true})
	if err != nil {
		return errors.Join(err, e.Close())
	}
	db, err := savepoint.Open(o.Shard, opts)
	if err != nil {
		return errors.Join(err, e.Close())
	}
	games, err := savepoint.Register(db, stored.Kind())
	if err == nil {
		opened(games)
		select {
		case <-s.ctx.Done():
		case <-e.(*postgres.Owned).Lost():
			s.end()
		}
	}
	return errors.Join(err, db.Close())
}
