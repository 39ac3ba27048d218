package exchange

import (
	"iter"
	"time"
)

// A Tip has the fields of a savepoint.Head that identify the latest record of a machine.
type Tip struct {
	Created time.Time
	Seq     uint64
	Reused  bool // a record has followed a deletion, so the log may have several games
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
