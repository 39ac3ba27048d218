package bridge

import (
	"context"
	"time"
)

// Results is what package leaderboard needs from a database. The kinds must be registered.
type Results interface {
	// CheckID returns an error that matches ErrBadID unless a machine can have the ID.
	CheckID(id string) error
	// FinalPhases returns Kind.Final as a set, which the caller must not modify.
	FinalPhases(kind string) map[string]bool
	// PhaseOf calls Kind.Phase on a *savepoint.State[S].
	PhaseOf(kind string, state any) (string, error)
	// KeepsEvents reports whether the strategy of a kind stores records.
	KeepsEvents(kind string) bool
	// Lives returns the lives of a machine, starting with the one that record from belongs to. It
	// runs none of the application's code.
	Lives(ctx context.Context, kind, id string, from uint64) (Lives, error)
	// SnapshotState returns the *savepoint.State[S] in the snapshot at record seq. Unlike Store.At,
	// it also does so for a deleted machine, whose snapshot has the state before the deletion. The
	// phase is as stored.
	SnapshotState(ctx context.Context, kind, id string, seq uint64) (any, error)
}

// Lives describes the games that have been played under the ID of one machine.
type Lives struct {
	Created time.Time // as in savepoint.Head
	Base    uint64    // the log starts after this seq
	All     []Life    // oldest first
	// RemovedBefore is 0, unless compacted records may hide lives that belong before All. It is
	// then the position of the oldest record in the log, or of the head if the log is empty.
	RemovedBefore uint64
}

// A Life lasts from the creation of a machine, or the reuse of its ID, to its deletion. It
// continues if that deletion is undone.
type Life struct {
	First    uint64 // the seq of its first record; 0 for the first life in Lives.All
	Last     uint64 // the seq of its last state, or Lives.Base if that is greater
	Deletion uint64 // the seq at which it has ended, or 0
	Phase    string // as stored at Last
	Unsure   bool   // Phase may come from a version with other phases, so only the state can tell
}
