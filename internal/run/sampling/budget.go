package sampling

import (
	"sync/atomic"
	"time"
)

// A kind may encode a megabyte of states a second for the digests of ordinary writes. It may use
// one second's share at once.
const (
	digestPerByte = time.Microsecond
	digestBurst   = time.Second
)

// A DigestBudget limits the cost of those encodings. Its methods take the time in nanoseconds on a
// monotonic clock. The zero value is a full budget.
type DigestBudget struct {
	spent atomic.Int64 // the time up to which it is used
}

// Allows reports whether any of the budget is left.
func (b *DigestBudget) Allows(now int64) bool { return b.spent.Load() <= now+int64(digestBurst) }

// Spend charges the encoding of a state with the given size.
func (b *DigestBudget) Spend(now, bytes int64) {
	for {
		if spent := b.spent.Load(); b.spent.CompareAndSwap(spent, max(spent, now)+bytes*int64(digestPerByte)) {
			return
		}
	}
}
