package postgres

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"
)

// A RowQuerier is a pgx connection or pool, through which [OwnerOf] looks up the owner of a shard.
type RowQuerier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// OwnerOf returns the Options.Addr of the process that owns a shard, so that a gateway can route
// players to that process. It also returns the time, by the caller's clock, at which the owner's
// lease expires unless it is renewed. If that time is in the past, the owner may have died. Both
// results are zero if no process owns the shard. A gateway can cache the result until the lease
// expires, and should call OwnerOf again if the process at addr does not respond or has lost the
// shard.
//
// The error matches fs.ErrNotExist if there is no such shard.
func OwnerOf(ctx context.Context, db RowQuerier, shardName string) (addr string, until time.Time, err error) {
	s := &shard{name: shardName, quoted: pgx.Identifier{shardName}.Sanitize(), reads: defaultReads}
	h, err := s.holding(ctx, db)
	switch code := codeOf(err); {
	case code == codeNoTable:
		return "", until, s.explain(errors.Join(fs.ErrNotExist, err))
	case err != nil:
		return "", until, s.explain(err)
	case h.owner == nil:
		return "", until, nil
	}
	return h.addr, time.Now().Add(h.left), nil
}
