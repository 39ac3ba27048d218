package budget

import (
	"math"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// largestShare bounds the size of every share that is claimed.
var largestShare = threshold.New[int64]("budget.largestShare", math.MaxInt64, 64<<10)

// A Claim is what one cache or buffer holds of a Share. Nothing is reserved, so an empty buffer
// costs the others nothing. A nil Claim stands for a buffer that does not share its memory.
type Claim struct {
	share *Share
	size  int64 // of the entire share, when the claim was made
	held  atomic.Int64
}

// Claim returns an empty claim, or nil if the memory is not limited. It also returns nil in a
// testing/synctest bubble, whose clock, timers and channels are of no use to other databases.
func (s *Share) Claim() *Claim {
	if processLimit() == math.MaxInt64 || pace.InBubble() {
		return nil
	}
	return &Claim{share: s, size: s.AtMost(largestShare)}
}

// Hold records how many bytes the buffer holds now. The last call must pass 0.
func (c *Claim) Hold(bytes int64) {
	if c == nil {
		return
	}
	before := c.held.Swap(bytes)
	c.share.held.Add(bytes - before)
	switch {
	case before == 0 && bytes > 0:
		c.share.holders.Add(1)
	case before > 0 && bytes == 0:
		c.share.holders.Add(-1)
	}
}

// AtMost returns how many bytes the buffer may hold now, or most if that is less. It may hold what
// the others leave, but at least an equal part, so that a stalled database cannot starve the rest.
// The share is then exceeded until the larger buffers drain.
func (c *Claim) AtMost(most int64) int64 {
	if c == nil {
		return most
	}
	others := c.share.held.Load() - c.held.Load()
	return min(most, max(c.size-others, c.EqualPart()))
}

// EqualPart returns the share divided among c, which is not nil, and the others that hold any.
func (c *Claim) EqualPart() int64 {
	holders := c.share.holders.Load()
	if c.held.Load() == 0 {
		holders++
	}
	return c.size / max(holders, 1)
}

// Excess returns by how many bytes several claims together exceed the share. It is 0 if there is
// only one holder, whose own limit suffices.
func (c *Claim) Excess() int64 {
	if c == nil || c.share.holders.Load() < 2 {
		return 0
	}
	return max(0, c.share.held.Load()-c.size)
}
