package savepoint

import (
	"crypto/sha256"
	"fmt"
	"sync/atomic"
)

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
