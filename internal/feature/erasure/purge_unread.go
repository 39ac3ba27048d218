package erasure

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// awaitProjections gives the running projections time to read a machine before it is purged. It
// ignores errors, because the purge either reports them too, or must succeed despite them.
func awaitProjections(ctx context.Context, db *core.DB, k *core.Kind, id string) {
	if !savepoint.KeepsEvents(k.Strategy) {
		return
	}
	db.Projections.AwaitRead(ctx, k.Name, func() uint64 {
		if db.Callbacks.Check() != nil { // A handler may need the machine that the callback holds.
			return 0
		}
		m, err := db.AwaitDurable(ctx, k, id)
		if err != nil {
			return 0
		}
		last, _ := lastRecordOf(ctx, db, m)
		return last.Pos
	})
}
