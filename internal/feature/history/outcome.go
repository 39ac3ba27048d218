package history

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Outcome implements DB.Outcome: it reports whether the write that token identifies was stored.
func Outcome(ctx context.Context, db *core.DB, token string) (stored bool, err error) {
	if db.Closed.Load() {
		return false, savepoint.ErrClosed
	}
	key, seq, digest, err := core.ParseToken(token)
	if err != nil {
		return false, savepoint.Outwardf("outcome of %.80q: %w", token, err)
	}
	kindName, id, _ := db.Kinds.MachineOf(key)
	if k := db.Kinds.Find(kindName); k != nil { // the write may be queued
		_, err := db.AwaitDurable(ctx, k, id)
		if ctx.Err() != nil || errors.Is(err, savepoint.ErrNested) || db.Timeout.Caused(err) {
			return false, savepoint.Outwardf("outcome: %w", err)
		}
	}
	head, err := db.LogAt(key).Head(ctx)
	if seq == 0 && (err == nil || errors.Is(err, engine.ErrDamaged)) {
		return core.PurgeDigest(head.Number) != digest, nil
	}
	switch {
	case err != nil:
		return false, savepoint.Outwardf("outcome: %w", err)
	case head.Number == 0 || head.Seq < seq:
		return false, nil
	case head.Seq == seq:
		var h record.Head
		if err := h.Parse(head.Bytes, key); err != nil {
			return false, savepoint.Outwardf("outcome: %w",
				core.Corrupt(core.KindNamed(kindName), id, "head", seq, err))
		}
		return h.Digest == digest, nil
	}
	kinds, err := db.Kinds.Named([]string{kindName})
	if err != nil {
		return false, savepoint.Outwardf("outcome: %w", err)
	}
	var h record.Head
	if h.Parse(head.Bytes, key) == nil && seq < h.Base {
		return false, savepoint.Outwardf("outcome: record %d of %s %q: %w",
			seq, kindName, id, archiving.CompactedError(ctx, db.LogOf(kinds[0], id), h.Base))
	}
	r, err := db.ReadState(ctx, kinds[0].At(id).After(seq).Show())
	if err != nil {
		return false, savepoint.Outwardf("outcome: %w", err)
	}
	return r.Head.Digest == record.Digest(digest), nil
}
