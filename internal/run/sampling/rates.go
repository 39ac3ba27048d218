package sampling

import (
	"math/bits"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A faulty function usually fails the first time that it runs, so the first calls of each sort are
// all checked. These are the numbers of such calls.
var (
	comparedFirst = threshold.New[uint32]("sampling.comparedFirst", 16, 1)
	auditedFirst  = threshold.New[uint32]("sampling.auditedFirst", 256, 1)
)

// The rates at which states are compared to detect a mutation, which is a change made by a function
// other than Apply. A comparison encodes the full state, which costs more than the rest of a call.
// "By size" means that the rate is reduced for a large state; see [Rate.For]. Once a mutation has
// been found, all calls of that kind or view are compared.
var (
	// Events selects the events for which the state is compared before and after Check, Phase,
	// Validate and SnapshotWhen. Those events also test Kind.Normalized. It counts each event type
	// separately, by size.
	Events = Rate{first: comparedFirst, oneIn: 1024}

	// FullStates is like Events, for the records that replace the state. It shares its count with
	// Updates. Such a record encodes the state anyway, so the size does not matter.
	FullStates = Rate{first: comparedFirst, oneIn: 1024}

	// Updates selects the Updates for which the state is compared before and after the callback. It
	// counts those that ask for the state, by size.
	Updates = Rate{first: comparedFirst, oneIn: 1024}

	// Rejections selects the rejected writes after which a large state is compared with a replay,
	// by size. A small state is always compared.
	Rejections = Rate{first: comparedFirst, oneIn: 1024}

	// NewFunctions adds to Updates the first calls of each callback, and to Rejections the first
	// rejections that involve each callback and each Check. A mutation is then found early wherever
	// in the application it is.
	NewFunctions = Rate{first: comparedFirst}

	// Views selects the Views for which the state is compared before and after the callback, by
	// size. After the first calls it applies only to the Views that are timed (see TimedViews), so
	// that the others need no random number.
	Views = Rate{first: comparedFirst, oneIn: 256}

	// Derived selects the calls of Timer and Labels, and of Phase on a rebuilt state, around which
	// the state is compared. It counts each function separately, by the size of the last state that
	// was compared. A replay may call Phase after every record.
	Derived = Rate{first: comparedFirst, oneIn: 1024}

	// StoredStates selects the states that are compared with a replay when they are encoded for a
	// snapshot, a digest, a size check or the cache. That finds the mutations that the other samples
	// have missed. The rate can be high because such encodings are rare, and rarer still for a large
	// state.
	StoredStates = Rate{first: comparedFirst, oneIn: 16}

	// StoredTicks replaces StoredStates for the ticks of a real-time game. Each comparison simulates
	// the ticks again, and even at this rate a match is compared every few minutes.
	StoredTicks = Rate{first: comparedFirst, oneIn: 64}

	// Sees selects the calls of a view's see function around which the state is compared, by
	// the size of the last state that was compared. For an incremental view it also selects the reads
	// at which the watchers' copies are compared with the machine's state.
	Sees = Rate{first: comparedFirst, oneIn: 64}
)

// The rates of the other checks.
var (
	// Interfaces selects the writes in which the contents of interface values are audited, which
	// takes a walk over the value. It counts Saves and the events of each type separately, and is
	// used with [Rate.Periodic].
	Interfaces = Rate{first: auditedFirst, oneIn: 64}

	// SecondRunAttempts selects the events of each type for which the state is encoded in
	// preparation for a second run of Apply. There are more attempts than SecondRuns, because a
	// rejected event gets no second run.
	SecondRunAttempts = Rate{first: comparedFirst}

	// KeepRebuilds selects the rebuilds of a kind of package keep that are checked for a stale
	// head. Each check costs an extra decoding and encoding of the game.
	KeepRebuilds = Rate{first: 128}

	// KeepSaves selects the saves of package keep that are searched for pointers that several games
	// share, which costs about as much as another save. The first calls are spread over many games.
	KeepSaves = Rate{first: auditedFirst, oneIn: 1024}
)

const (
	// SecondRuns is how many events of each type are applied again right after their first run, to
	// test that Apply is deterministic. They are few because they repeat any side effects.
	SecondRuns = 3

	// TimedViews is the number of Views of which one is timed, because reading the clock takes
	// longer than a View.
	TimedViews = 32

	// DigestEvery is the number of records per digest of a small state. Computing a digest requires
	// encoding the state.
	DigestEvery = 64
)

// Up to a certain size of the encoded state, checks happen at fixed intervals. Above it the
// intervals grow with the size, so that the cost per event stays the same.
var (
	// SmallState is the encoded size up to which the intervals are fixed.
	SmallState = threshold.New("sampling.SmallState", 16<<10, 64)

	// MaxSecondRun is the encoded size above which a state gets no second run of Apply.
	MaxSecondRun = threshold.New("sampling.MaxSecondRun", 1<<20, 64)
)

const (
	bytesPerRecord = 64      // each record pays for encoding this much of a large state
	bytesPerWeight = 4 << 10 // see Weight
)

// DigestInterval returns the number of records between two state digests, for a state whose
// encoding has size bytes. The result is a power of two, so a seq that is a multiple of a longer
// interval is also a multiple of all shorter ones.
func DigestInterval(size int) uint64 {
	if size <= SmallState {
		return DigestEvery
	}
	return 1 << bits.Len(uint(size-1)/bytesPerRecord)
}

// Weight returns how many times less often a state is checked for mutations if its encoding has
// size bytes. The result is 1 for a small state, and grows with the size.
func Weight(size int) uint32 {
	if size <= SmallState {
		return 1
	}
	return uint32(max(1, size/bytesPerWeight))
}
