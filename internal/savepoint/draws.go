package savepoint

import (
	cryptorand "crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

//lint:ignore ST1005 The message starts with the name of a method.
var errNoDraws = errors.New("Apply calls Meta.Rand, but did not when the event was appended, so the record has no random seed")

// Draws holds the random number generator of one record. All copies of a Meta share it while Apply
// runs. If Apply draws nothing, it is reused for the next record, so events without random numbers
// do not allocate.
type Draws struct {
	State     atomic.Uint32
	Seed      []byte // nil until the first call
	generator *rand.Rand
	Fixed     *uint64 // if not nil, a new seed is derived from it; see DeriveSeed
}

// The values of Draws.State.
const (
	DrawsEnded = iota // no Apply is using it
	DrawsOpen         // Apply is running, and may draw
	drawsNone         // replaying a record that has no seed
)

// seedLen is the length of a stored seed in bytes.
const seedLen = 16

// Again prepares d for replaying a record, so that Apply gets the same random numbers again. seed
// is the record's stored seed, and is empty if it has none.
func (d *Draws) Again(seed []byte) {
	d.Seed = seed
	d.generator = nil
	if len(seed) == 0 {
		d.Seed = nil
		d.State.Store(drawsNone)
		return
	}
	d.State.Store(DrawsOpen)
}

// rand returns the generator of m's record, and chooses a seed if the record has none yet.
func (d *Draws) rand(m *Meta) *rand.Rand {
	if d.generator == nil {
		if d.Seed == nil && d.Fixed != nil {
			d.Seed = DeriveSeed(*d.Fixed, "Apply", m)
		} else if d.Seed == nil {
			d.Seed = make([]byte, seedLen)
			cryptorand.Read(d.Seed)
		}
		var key [32]byte
		copy(key[:], d.Seed)
		d.generator = rand.New(rand.NewChaCha8(key))
	}
	return d.generator
}

// DeriveSeed derives the seed of Meta.Rand from the fixed seed of a test. method is "Apply" or
// "Check", and m is the Meta of the event. The seed does not depend on the order in which machines
// are written to. The formula must not change, because the tests of applications rely on the exact
// random numbers.
func DeriveSeed(fixed uint64, method string, m *Meta) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d\x00%s\x00%s\x00%s\x00%d", fixed, method, m.Kind, m.ID, m.Seq))
	return sum[:seedLen]
}

// DrawsOf returns the source of m.Rand, or nil.
func DrawsOf(m *Meta) *Draws { return m.draws }

// SetDraws sets the source of m.Rand.
func SetDraws(m *Meta, d *Draws) { m.draws = d }
