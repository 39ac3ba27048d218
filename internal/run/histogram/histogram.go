// Package histogram counts durations in bounded memory.
package histogram

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Histogram counts durations in eight buckets per power of two, so a percentile is overestimated by
// at most 12.5%. Its size is fixed. The zero value is empty. It is safe for concurrent use.
type Histogram struct {
	buckets [64 * 8]atomic.Uint64
	count   atomic.Int64
	sum     atomic.Int64
	max     atomic.Int64
}

// bucketOf returns the index of the bucket that counts a duration of ns nanoseconds.
func bucketOf(ns uint64) int {
	if ns < 8 {
		return int(ns)
	}
	top := bits.Len64(ns) - 1
	return (top-2)*8 + int(ns>>(top-3)&7)
}

// bucketTop returns the longest duration that bucket i counts.
func bucketTop(i int) time.Duration {
	if i < 8 {
		return time.Duration(i)
	}
	top := i/8 + 2
	return time.Duration((uint64(8+i%8)+1)<<(top-3) - 1)
}

// Add counts a duration. A negative one counts as 0.
func (h *Histogram) Add(d time.Duration) {
	ns := max(0, int64(d))
	h.buckets[bucketOf(uint64(ns))].Add(1)
	h.count.Add(1)
	h.sum.Add(ns)
	for {
		old := h.max.Load()
		if ns <= old || h.max.CompareAndSwap(old, ns) {
			return
		}
	}
}

// Merge adds the counts of other to h. It must not run concurrently with h.Add or another h.Merge.
func (h *Histogram) Merge(other *Histogram) {
	for i := range other.buckets {
		if n := other.buckets[i].Load(); n > 0 {
			h.buckets[i].Add(n)
		}
	}
	h.count.Add(other.count.Load())
	h.sum.Add(other.sum.Load())
	h.max.Store(max(h.max.Load(), other.max.Load()))
}

// Subtract subtracts the counts of before, an earlier copy of h, leaving the durations added since
// then. The maximum is unchanged. Subtract must not run concurrently with any other method of h.
func (h *Histogram) Subtract(before *Histogram) {
	for i := range before.buckets {
		h.buckets[i].Add(-before.buckets[i].Load())
	}
	h.count.Add(-before.count.Load())
	h.sum.Add(-before.sum.Load())
}

// Summary holds the statistics that are computed from a Histogram or a Small.
type Summary struct {
	Count         int64
	Sum, Mean     time.Duration
	P50, P95, P99 time.Duration
	Max           time.Duration
	Within        [len(Bounds)]int64 // cumulative count for each of Bounds; unset for a Small
}

// Bounds are the upper bounds for Summary.Within.
var Bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// Summary returns the number, mean, percentiles and maximum of the durations.
// Percentiles are at most 12.5 % above the true ones.
func (h *Histogram) Summary() Summary {
	var counts [len(h.buckets)]uint64
	var n uint64
	for i := range counts {
		counts[i] = h.buckets[i].Load()
		n += counts[i]
	}
	l := Summary{Count: int64(n), Max: time.Duration(h.max.Load())}
	if n == 0 {
		return l
	}
	l.Sum = time.Duration(h.sum.Load())
	l.Mean = l.Sum / time.Duration(max(1, h.count.Load()))
	for i, bound := range Bounds {
		for _, c := range counts[:bucketOf(uint64(bound))] { // omit the bound's bucket, which includes longer durations
			l.Within[i] += int64(c)
		}
	}
	at := func(percent uint64) time.Duration {
		rank, seen := rankOf(percent, n), uint64(0)
		for i, c := range counts {
			seen += c
			if seen >= rank {
				return min(bucketTop(i), l.Max)
			}
		}
		return l.Max
	}
	l.P50, l.P95, l.P99 = at(50), at(95), at(99)
	return l
}

// rankOf returns which of n sorted durations is the given percentile, counting from 1. It uses the
// nearest-rank method, so with fewer than 100 durations, the 99th percentile is the longest one.
func rankOf(percent, n uint64) uint64 { return (percent*n + 99) / 100 }

// Small is a coarser histogram that takes only 120 bytes. It has one bucket for each power of two,
// from one microsecond to 134 seconds. Longer durations count in the last bucket.
type Small struct {
	sum     atomic.Int64 // first, so that it shares a cache line with the buckets that writes usually hit
	buckets [28]atomic.Uint32
}

// Add counts a duration. A negative one counts as 0.
func (t *Small) Add(d time.Duration) {
	us := uint64(max(0, d.Microseconds()))
	t.buckets[min(bits.Len64(us), len(t.buckets)-1)].Add(1)
	t.sum.Add(int64(d))
}

// Summary returns the number, mean, percentiles and maximum of the durations.
// Percentiles and maximum are the upper bounds of their buckets, so at most twice
// the true ones, or one microsecond.
func (t *Small) Summary() Summary {
	var counts [len(t.buckets)]uint64
	var l Summary
	for i := range counts {
		counts[i] = uint64(t.buckets[i].Load())
		l.Count += int64(counts[i])
		if counts[i] > 0 {
			l.Max = time.Duration(uint64(1)<<i) * time.Microsecond
		}
	}
	if l.Count == 0 {
		return l
	}
	l.Sum = time.Duration(t.sum.Load())
	l.Mean = l.Sum / time.Duration(l.Count)
	at := func(percent uint64) time.Duration {
		rank, seen := rankOf(percent, uint64(l.Count)), uint64(0)
		for i, c := range counts {
			seen += c
			if seen >= rank {
				return time.Duration(uint64(1)<<i) * time.Microsecond
			}
		}
		return l.Max
	}
	l.P50, l.P95, l.P99 = at(50), at(95), at(99)
	return l
}

// Count returns the number of durations counted.
func (h *Histogram) Count() int64 { return h.count.Load() }
