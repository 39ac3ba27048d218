package scheduler

import (
	"math"
	"time"
)

// MaxOutages is the maximum number of elements in an Outages list.
const MaxOutages = 256

// An Outage is a period in which players could not move, in Unix microseconds.
type Outage struct {
	From, To int64
	Cause    Cause `msgpack:"-"` // stored in a causeNote
}

// A Cause is the reason for an outage. Its values are stored. It is 0 if the reason is unknown.
type Cause uint8

// The causes of outages.
const (
	Stopped Cause = 1 // no server was running
	Crashed Cause = 2 // the server did not shut down, so it may have run for a while after From
	Blocked Cause = 3 // the server could not store moves
	Paused  Cause = 4 // the host had paused the server
)

func (c Cause) String() string {
	switch c {
	case Stopped:
		return "stopped"
	case Crashed:
		return "crashed"
	case Blocked:
		return "blocked"
	case Paused:
		return "paused"
	}
	return "unknown"
}

// Outages is a list of outages. They are in ascending order and do not overlap.
type Outages []Outage

// Between returns the total length of the outages between two times, in microseconds.
func (all Outages) Between(from, to int64) (sum int64) {
	for i := len(all) - 1; i >= 0 && all[i].To > from; i-- {
		if begin, end := max(all[i].From, from), min(all[i].To, to); begin < end {
			sum += end - begin
		}
	}
	return sum
}

// Exact returns the outages whose times are as they were recorded, and the time since which there
// were no others. That excludes the first of a full list, to which Ended adds the older ones.
func (all Outages) Exact() (exact Outages, since int64) {
	if len(all) < MaxOutages {
		return all, math.MinInt64
	}
	return all[1:], all[0].To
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
func (all Outages) Ended(cause Cause, now int64, ran ...int64) Outages {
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
			out = append(out, Outage{o.From, min(o.To, from), o.Cause})
		}
	}
	if from < now {
		out = append(out, Outage{from, now, cause})
	}
	for ; len(out) > MaxOutages; out = out[1:] {
		out[1].From -= out[0].To - out[0].From
	}
	return out
}
