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
