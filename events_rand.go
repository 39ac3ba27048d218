package savepoint

import (
	cryptorand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

// Rand returns the record's random number generator, for use in Apply, for example to shuffle a
// deck or roll dice. The numbers cannot be predicted before the event is appended. Every replay
// gets the same numbers, because a 16-byte seed is stored with the record if Apply calls Rand. All
// calls within one Apply return the same generator. Two records never share the same numbers, even
// in a machine created by Fork or after a RevertTo.
//
// As with everything else that Apply does, the numbers that it draws and their order must not
// change in later releases. If the history should show the outcome, such as the cards dealt,
// generate the outcome before you create the event, and store it in a field of the event.
//
// The numbers are repeatable only while the library is running Apply. Anywhere else, each call of
// Rand returns new numbers: in a Check method, on the Meta of a record that you have read, or in a
// test that calls Apply directly. Rand panics during the replay of a record whose Apply did not
// call Rand when it was appended.
//
// A test can fix the seeds with savepointtest.FixSeed.
//
// Int, Uint, NormFloat64, ExpFloat64 and floating-point arithmetic can give different results on
// different CPU architectures. If a database may move between architectures, prefer IntN, Perm and
// Shuffle. See docs/internals/FORMAT.md.
func (m Meta) Rand() *rand.Rand {
	if m.draws != nil {
		switch m.draws.state.Load() {
		case drawsOpen:
			return m.draws.rand(&m)
		case drawsNone:
			panic(errNoDraws)
		}
	}
	return new(draws).rand(&m)
}

var errNoDraws = errors.New("Apply calls Meta.Rand, but did not when the event was appended, so the record has no random seed")

// draws holds the random number generator of one record. All copies of a Meta share it while Apply
// runs. If Apply draws nothing, it is reused for the next record, so events without random numbers
// do not allocate.
type draws struct {
	state     atomic.Uint32
	seed      []byte // nil until the first call
	generator *rand.Rand
	fixed     *uint64 // if not nil, a new seed is derived from it; see fixedSeed
}

// The states of draws.
const (
	drawsEnded = iota // no Apply is using it
	drawsOpen
	drawsNone // replaying a record that has no seed
)

// seedLen is the length of a stored seed in bytes.
const seedLen = 16

// again prepares d for replaying a record, so that Apply gets the same random numbers again. seed
// is the record's stored seed, and is empty if it has none.
func (d *draws) again(seed []byte) {
	d.seed, d.generator = seed, nil
	if len(seed) == 0 {
		d.seed = nil
		d.state.Store(drawsNone)
		return
	}
	d.state.Store(drawsOpen)
}

// rand returns the generator of m's record, and chooses a seed if the record has none yet.
func (d *draws) rand(m *Meta) *rand.Rand {
	if d.generator == nil {
		if d.seed == nil && d.fixed != nil {
			d.seed = deriveSeed(*d.fixed, "Apply", m)
		} else if d.seed == nil {
			d.seed = make([]byte, seedLen)
			cryptorand.Read(d.seed)
		}
		var key [32]byte
		copy(key[:], d.seed)
		d.generator = rand.New(rand.NewChaCha8(key))
	}
	return d.generator
}

// A fixedSeed holds the seed that a test has set with savepointtest.FixSeed. There is deliberately
// no option for it: players who know the seed can predict every roll.
type fixedSeed struct{ value atomic.Pointer[uint64] }

// get returns the seed, or nil if seeds are random. s is nil for a kind that is not registered.
func (s *fixedSeed) get() *uint64 {
	if s == nil {
		return nil
	}
	return s.value.Load()
}

// deriveSeed derives the seed of Meta.Rand from the fixed seed of a test. method is "Apply" or
// "Check", and m is the Meta of the event. The seed does not depend on the order in which machines
// are written to. The formula must not change, because the tests of applications rely on the exact
// random numbers.
func deriveSeed(fixed uint64, method string, m *Meta) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d\x00%s\x00%s\x00%s\x00%d", fixed, method, m.Kind, m.ID, m.Seq))
	return sum[:seedLen]
}
