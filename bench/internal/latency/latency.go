// Package latency computes the percentiles of many durations in constant memory.
package latency

import (
	"math/bits"
	"time"
)

// A Histogram counts durations in buckets that are 3 % wide. It is not safe for
// concurrent use: use one for each goroutine and merge them.
type Histogram struct {
	count   int64
	buckets [64 * 32]int64
}

// Add counts one duration.
func (h *Histogram) Add(d time.Duration) {
	h.count++
	h.buckets[bucket(uint64(max(d, 0)))]++
}

// bucket returns the bucket of n, which is determined by the highest set bit of n and the five bits
// below it.
func bucket(n uint64) int {
	if n < 64 {
		return int(n)
	}
	shift := bits.Len64(n) - 6
	return shift<<5 + int(n>>shift)
}

func value(b int) uint64 {
	if b < 64 {
		return uint64(b)
	}
	shift := b>>5 - 1
	return uint64(b-shift<<5) << shift
}

// Merge adds the counts of o.
func (h *Histogram) Merge(o *Histogram) {
	h.count += o.count
	for i, n := range o.buckets {
		h.buckets[i] += n
	}
}

// Count returns the number of durations.
func (h *Histogram) Count() int64 { return h.count }

// Quantile returns the q-quantile of the durations, for q from 0 to 1.
func (h *Histogram) Quantile(q float64) time.Duration {
	rest := int64(q*float64(h.count) + 0.5)
	for b, n := range h.buckets {
		if rest -= n; rest <= 0 && n > 0 {
			return time.Duration(value(b+1) - 1)
		}
	}
	return 0
}
