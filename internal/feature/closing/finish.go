package closing

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
)

// Finish is the second stage of Shutdown: it stores what the first one has left. The snapshots
// take at most half of the remaining time, so that the backup can catch up and the file is closed
// cleanly. unstored says why a machine may lack its snapshot.
func Finish(ctx context.Context, db *core.DB) (unstored, err error) {
	if why := db.Writable(); why != nil {
		if len(db.MachinesWithWork()) > 0 || evictedTails(db) > 0 {
			return why, nil
		}
		return nil, nil
	}
	flushed := db.FlushMachines(ctx, db.MachinesWithWork())
	limited, cancel := withHalf(ctx, 0)
	defer cancel()
	unstored = db.StoreAtClose(limited, db.MachinesWithWork())
	for _, m := range db.MachinesWithWork() { // These were in use, or have to be loaded again.
		if unstored == nil && m.Kind.Tails != nil {
			m.Kind.Tails.Add(m.ID)
		}
	}
	unstored = cmp.Or(unstored, eachTails(limited, db, (*tails.Keeper).Flush))
	db.Cache.AwaitLeaving(limited)
	summed := db.StoreSums(limited) // A snapshot brings its digest, so this comes last.
	outOfTime := limited.Err() != nil && ctx.Err() == nil
	if outOfTime { // No move is lost, so a warning suffices.
		return unstored, flushed
	}
	return unstored, errors.Join(flushed, unstored, summed)
}

// withHalf returns a context that gets half of the time that ctx has left, but at most the given
// duration unless that is 0.
func withHalf(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	switch half := time.Until(deadline) / 2; {
	case ok && (most == 0 || half < most):
		return context.WithTimeout(ctx, half)
	case most > 0:
		return context.WithTimeout(ctx, most)
	}
	return context.WithCancel(ctx)
}
