package postgres

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5"
)

// RowQuerier is a connection or a pool of pgx, with which a gateway asks for owners.
type RowQuerier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// OwnerOf returns the Options.Addr of the process that owns a shard, and until when its lease lasts if it is not renewed, by the clock of
// this process. Where until has passed, the owner may be gone. Both are zero if no process owns the shard. A gateway can keep the result
// until then, and asks again when the process at addr does not respond, or has lost the shard.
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
