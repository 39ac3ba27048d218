package history

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// ReadStates implements DB.States.
func ReadStates(ctx context.Context, db *core.DB, kind, id string, p Point, yield func(savepoint.State[savepoint.Doc], error) bool) {
	head, err := States(ctx, db, db.Kinds.FindOrStub(kind), id, p, bridge.StoredOf(ctx), yield)
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.State[savepoint.Doc]{Head: head}, savepoint.Outwardf("%.60s %.60q at %s: %w", kind, id, p, err))
	}
}

// A Reversal describes what RevertTo would do.
type Reversal struct {
	Undone, Redone []savepoint.AnyRecord // latest first
	Head           savepoint.Head
	State          any // a *State[S]
}

// PreviewRevert implements Machine.Preview.
func PreviewRevert(b *core.Borrowed, p Point) (r Reversal, err error) {
	if err := b.Usable(); err != nil {
		return r, err
	}
	r.Head, r.State, err = Preview(b.Ctx, b.Draft, p, func(rec savepoint.AnyRecord, undone bool) {
		if undone {
			r.Undone = append(r.Undone, rec)
		} else {
			r.Redone = append(r.Redone, rec)
		}
	})
	if err != nil {
		return Reversal{}, savepoint.Outward(RevertError(b.Draft, p, err))
	}
	return r, nil
}
