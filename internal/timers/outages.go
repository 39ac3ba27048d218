package timers

import (
	"math"
	"time"
)

// MaxOutages is the maximum number of elements in an Outages list.
const MaxOutages = 256

// An Outage is a period in which players could not move, in Unix microseconds.
type Outage struct{ From, To int64 }

// Outages is a list of outages. They are in ascending order and do not overlap.
type Outages []Outage

// between returns the total length of the outages between two times, in microseconds.
func (all Outages) between(from, to int64) (sum int64) {
	for i := len(all) - 1; i >= 0 && all[i].To > from; i-- {
		if begin, end := max(all[i].From, from), min(all[i].To, to); begin < end {
			sum += end - begin
		}
	}
	return sum
}

// duration converts microseconds to a Duration, which it limits to the longest one.
func duration(us int64) time.Duration {
	return time.Duration(min(us, math.MaxInt64/1000)) * time.Microsecond
}

// Ended returns a copy of the list with a new outage that ends now. ran lists times at which the
// previous server is known to have been running, with 0 for an unknown time. The new outage begins
// at the latest of those times.
//
// If the clock was set back, Ended ignores the times after now, and drops the outages that now lie
// in the future. If the list would exceed MaxOutages, Ended removes the oldest outage and adds its
// length to the start of the next one, so that no sum of outages is ever too small.
func (all Outages) Ended(now int64, ran ...int64) Outages {
	from := int64(math.MinInt64)
	for _, t := range ran {
		if t != 0 && t <= now {
			from = max(from, t)
		}
	}
	if from == math.MinInt64 {
		from = now
	}
	out := make(Outages, 0, len(all)+1)
	for _, o := range all {
		if o.From < from {
			out = append(out, Outage{o.From, min(o.To, from)})
		}
	}
	if from < now {
		out = append(out, Outage{from, now})
	}
	for ; len(out) > MaxOutages; out = out[1:] {
		out[1].From -= out[0].To - out[0].From
	}
	return out
}
