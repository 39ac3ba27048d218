package feed

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Follow implements DB.Feed.
func Follow(ctx context.Context, db *core.DB, from uint64, yield func(savepoint.AnyRecord, error) bool) {
	if err := Feed(ctx, db, from, yield); !errors.Is(err, engine.Stop) {
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("feed from position %d: %w", from, err))
	}
}

// FollowMachine implements Store.Watch.
func FollowMachine(ctx context.Context, db *core.DB, k *core.Kind, id string, after uint64, yield func(savepoint.AnyRecord, error) bool) {
	if err := Watch(ctx, db, k, id, after, yield); !errors.Is(err, engine.Stop) {
		err = core.WrapEngineError(k, id, err)
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("watch %s %.60q from %d: %w", k.Name, id, after, err))
	}
}

// FindInKind implements Store.Query.
func FindInKind(ctx context.Context, db *core.DB, k *core.Kind, q *Query) (page savepoint.Page[savepoint.AnyRecord], err error) {
	if q.Kind != "" && q.Kind != k.Name {
		return page, savepoint.Outwardf("query of %s: Query.Kind is %.60q: leave Kind empty, or use DB.Query", k.Name, q.Kind)
	}
	q.Kind = k.Name
	return Find(ctx, db, q, func(_, id string, seq, pos uint64, env *record.Envelope) (savepoint.AnyRecord, error) {
		rec, err := (&core.Upcaster{Kind: k, ID: id}).Record(seq, pos, env)
		return rec, db.RecordError(ctx, k, id, err)
	})
}
