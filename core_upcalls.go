package savepoint

import "context"

// above holds the hooks through which the core calls the layers above it. There are no others: a
// declaration elsewhere may use only its own layer and lower ones, as DESIGN describes.
//
// Before you add a hook, try to move the function that you need down, or its caller up.
var above upcalls

// The hooks are methods and not function values, so that the compiler inlines them.
type upcalls struct{}

// nextTimer returns the timer of a draft's new state. Each write calls it while RunTimers runs,
// with the machine's lock held.
func (upcalls) nextTimer(d *draft) draftTimer { return d.nextTimer() }

// stateAt returns the *State[S] that a machine had after record seq. A Save calls it without the
// lock, to find the common ancestor for a merge.
func (upcalls) stateAt(ctx context.Context, db *DB, at address, seq uint64) (any, error) {
	_, st, err := db.at(ctx, at.kind, at.id, AtSeq(seq))
	return st, err
}

// checkRebuilt compares what lists know about a machine with r. Each rebuild of a latest state
// calls it.
func (upcalls) checkRebuilt(db *DB, k *kind, id string, r *rebuiltState) { db.checkRebuilt(k, id, r) }

// goBack converts a draft's result to the older version, or rejects the write. Each write calls it
// while its kind is rolled back, with the machine's lock held.
func (upcalls) goBack(ctx context.Context, d *draft) error { return d.goBack(ctx) }
