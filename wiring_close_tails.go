package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/service/tails"
	"github.com/liap-tui/savepoint/internal/succession"
)

// These are the steps of Shutdown for the machines whose snapshots the cache does not know to be due.

// allTails returns the tails.Keeper of each kind that has one.
func (db *DB) allTails() (all []*tails.Keeper) {
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		if k.tails != nil {
			all = append(all, k.tails)
		}
	}
	return all
}

// eachTails calls do for each tails.Keeper, and returns all errors.
func (db *DB) eachTails(ctx context.Context, do func(*tails.Keeper, context.Context) error) (err error) {
	for _, t := range db.allTails() {
		err = errors.Join(err, do(t, ctx))
	}
	return err
}

// evictedTails returns about how many machines lack their snapshot and have left the cache.
func (db *DB) evictedTails() (n int) {
	for _, t := range db.allTails() {
		n += t.Evicted()
	}
	return n
}

// reportUnstored reports that machines may lack their snapshot at Close, for the given reason, which
// may be nil. It returns an error if that has to cancel a handover. leaving may be nil.
func (db *DB) reportUnstored(why error, leaving *succession.Leaving) error {
	if why == nil || len(db.allTails()) == 0 {
		return nil
	}
	if leaving != nil && leaving.NewRules {
		return fmt.Errorf("%w: %w", succession.ErrUnstored, why)
	}
	db.log.Warn("some machines got no snapshot at shutdown: no move is lost, but start and stop this release again before you deploy a changed rule", "reason", why)
	return nil
}

// coverTails stores the snapshots that earlier runs have left out, unless the background work has
// done so. It leaves half of the time for the machines of this run.
func (db *DB) coverTails(ctx context.Context) error {
	ctx, cancel := withHalf(ctx, 0)
	defer cancel()
	return db.tasks.Await(ctx, "store the snapshots of earlier runs", func(ctx context.Context) error {
		return db.eachTails(ctx, (*tails.Keeper).Cover)
	})
}

// noteTailsStored spares the next start the search for missing snapshots.
func (db *DB) noteTailsStored(ctx context.Context) {
	for _, t := range db.allTails() {
		t.Closed(ctx)
	}
}
