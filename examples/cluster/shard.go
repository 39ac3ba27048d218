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

// shards is the number of databases that the games are spread over. One server at a time owns each
// of them. A change of the number would need games to be moved, so a fleet starts with more shards
// than it will have servers.
const shards = 4

// shardOf returns the shard of a game.
func shardOf(id string) int { return engine.ShardOf("liaptui", id, shards) }

// schema returns the name of a shard in PostgreSQL.
func schema(shard int) string { return fmt.Sprintf("games_%d", shard) }

// shard is one that this server owns, or waits for.
type shard struct {
	games *savepoint.Store[game.Game] // nil while the server waits for it
	ctx   context.Context             // ends when the server releases the shard, or has lost it
	end   context.CancelFunc
}

// own opens the shard when its last owner is gone, calls opened, and closes the shard when s ends.
// s ends too when another server has taken the shard, because this one did not renew its lease in
// time.
func (s *shard) own(url string, o postgres.Options, opened func(*savepoint.Store[game.Game])) error {
	e, err := postgres.Open(s.ctx, url, o)
	if err != nil {
		return err
	}
	db, err := savepoint.Open(o.Shard, &savepoint.Options{Engine: e})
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
