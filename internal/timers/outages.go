package timers

import (
	"math"
	"time"
)

// MaxOutages is the maximum number of elements in an Outages list.
const MaxOutages = 256

// An Outage is a period in which no server ran, in Unix microseconds.
type Outage struct{ From, To int64 }

// Outages is a list of outages. They are in ascending order and do not overlap.
type Outages []Outage

// Since returns the total length of the outages after t.
func (all Outages) Since(t time.Time) time.Duration {
	since, sum := Micros(t), int64(0)
	for i := len(all) - 1; i >= 0 && all[i].To > since; i-- {
		sum += all[i].To - max(all[i].From, since)
	}
	return time.Duration(min(sum, math.MaxInt64/1000)) * time.Microsecond
}

// Ended returns a copy of the list with a new outage that ends now. ran lists times at which the
// previous server is known to have been running, with 0 for an unknown time. The new outage begins
// at the latest of those times.
//
// If the clock was set back, Ended ignores the times after now, and drops the outages that now lie
// in the future. If the list would exceed MaxOutages, Ended removes the oldest outage and adds its
// length to the start of the next one, so that Since never returns too little.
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
