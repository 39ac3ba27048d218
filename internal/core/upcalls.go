package core

import (
	"context"

	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
)

// Upcalls holds the calls from the core to the features. The only others are those of a [Rollback].
type Upcalls interface {
	// NextTimer returns the timer of a draft's new state. Each write calls it while RunTimers runs,
	// with the machine's lock held.
	NextTimer(d *Draft) (scheduler.Timer, TimerOutcome)
	// StateAt returns the *State[S] that a machine had after record seq. A Save calls it without
	// the lock, to find the common ancestor for a merge.
	StateAt(ctx context.Context, db *DB, at Address, seq uint64) (any, error)
	// CheckLoaded compares what lists know about a machine with r. Each read of a latest state
	// calls it.
	CheckLoaded(db *DB, k *Kind, id string, r *LoadedState)
}
