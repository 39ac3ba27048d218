package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint"
)

const abandonedAfter = 7 * 24 * time.Hour

// sweep deletes abandoned games every hour, until ctx is done. Retention would keep them forever,
// because they never finish. Until it purges them, they can be recovered.
func sweep[S any](ctx context.Context, games *savepoint.Store[S], phase string) {
	for hourly := time.Tick(time.Hour); ctx.Err() == nil; {
		if err := deleteIdle(ctx, games, phase, time.Now().Add(-abandonedAfter)); err != nil && ctx.Err() == nil {
			slog.Warn("abandoned tables could not be deleted", "error", err)
		}
		select {
		case <-hourly:
		case <-ctx.Done():
		}
	}
}

// deleteIdle deletes the games in phase that have not changed since the given time. It continues
// after an error, and returns the last one.
func deleteIdle[S any](ctx context.Context, games *savepoint.Store[S], phase string, since time.Time) (last error) {
	for h, err := range games.List(ctx, savepoint.ListOptions{Phase: phase, Until: since}) {
		if err == nil {
			_, err = games.Delete(ctx, h.ID, savepoint.IfSeq(h.Seq)) // A player may have just joined.
		}
		if err != nil && !isAny(err, savepoint.ErrConflict, savepoint.ErrNotFound) {
			last = err
		}
	}
	return last
}
