package bridge

import (
	"context"
	"iter"
	"time"

	"github.com/liap-tui/savepoint/internal/service/projection"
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
	// Tips reads the durable heads of several machines together, and returns them by ID. It omits
	// the machines that do not exist, and fails if a head is corrupt.
	Tips(ctx context.Context, kind string, ids []string) (map[string]Tip, error)
	// Labeled prepares a series of lists by label. It looks for the writes of other processes once,
	// whereas Store.List does so at each call.
	Labeled(ctx context.Context, kind string) (LabelLister, error)
	// Sweeps returns the stored record of the sweeps of the leaderboard whose projection has the name.
	Sweeps(games, markers, name string) projection.Sweeps
	// OnPurge makes Store.Purge and retention call fn before they lock a machine of the kind. If fn
	// fails, the machine is not purged.
	OnPurge(kind string, fn func(ctx context.Context, id string) error)
	// Lives returns the lives of a machine, starting with the one that record from belongs to. It
	// runs none of the application's code.
	Lives(ctx context.Context, kind, id string, from uint64) (Lives, error)
	// SnapshotState returns the *savepoint.State[S] in the snapshot at record seq. Unlike Store.At,
	// it also does so for a deleted machine, whose snapshot has the state before the deletion. The
	// phase is as stored.
	SnapshotState(ctx context.Context, kind, id string, seq uint64) (any, error)
}

// A Tip has the fields of a savepoint.Head that identify the latest record of a machine.
type Tip struct {
	Created time.Time
	Seq     uint64
}

// A LabelLister lists the IDs of the machines with a label, and reads page heads at a time. It omits
// corrupt machines.
type LabelLister func(label string, page int) iter.Seq2[string, error]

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
