package closing

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/succession"
)

// This file holds the steps of Shutdown for the machines whose snapshots the cache does not know to
// be due.

// ReportUnstored reports that machines may lack their snapshot at Close, for the given reason,
// which may be nil. It returns an error if that has to cancel a handover. leaving may be nil.
func ReportUnstored(db *core.DB, why error, leaving *succession.Leaving) error {
	if why == nil || len(allTails(db)) == 0 {
		return nil
	}
	if leaving != nil && leaving.NewRules {
		return fmt.Errorf("%w: %w", succession.ErrUnstored, why)
	}
	db.Log.Warn("some machines got no snapshot at shutdown: no move is lost, but start and stop this release again before you deploy a changed rule",
		"reason", why)
	return nil
}

// coverTails stores the snapshots that earlier runs have left out, unless the background work has
// done so. It leaves half of the time for the machines of this run.
func coverTails(ctx context.Context, db *core.DB) error {
	ctx, cancel := withHalf(ctx, 0)
	defer cancel()
	return db.Tasks.Await(ctx, "store the snapshots of earlier runs", func(ctx context.Context) error {
		return eachTails(ctx, db, (*tails.Keeper).Cover)
	})
}

// NoteTailsStored spares the next start the search for missing snapshots.
func NoteTailsStored(ctx context.Context, db *core.DB) {
	for _, t := range allTails(db) {
		t.Closed(ctx)
	}
}

// allTails returns the tails.Keeper of each kind that has one.
func allTails(db *core.DB) (all []*tails.Keeper) {
	for _, k := range db.Kinds.All() {
		if k.Tails != nil {
			all = append(all, k.Tails)
		}
	}
	return all
}

// eachTails calls do for each tails.Keeper, and returns all errors.
func eachTails(ctx context.Context, db *core.DB, do func(*tails.Keeper, context.Context) error) (err error) {
	for _, t := range allTails(db) {
		err = errors.Join(err, do(t, ctx))
	}
	return err
}

// evictedTails returns about how many machines lack their snapshot and have left the cache.
func evictedTails(db *core.DB) (n int) {
	for _, t := range allTails(db) {
		n += t.Evicted()
	}
	return n
}
