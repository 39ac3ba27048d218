package scheduler

import (
	"math"
	"time"
)

// Micros converts a time to microseconds since 1970, rounding up. A result outside the range of an
// int64 is clamped to that range.
func Micros(at time.Time) int64 {
	us := at.UnixMicro()
	switch sec := at.Unix(); {
	case time.UnixMicro(us).Unix() != sec && sec > 0:
		return math.MaxInt64
	case time.UnixMicro(us).Unix() != sec:
		return math.MinInt64
	case at.Nanosecond()%1000 != 0 && us < math.MaxInt64:
		return us + 1
	}
	return us
}

// Jumps detects forward jumps of the wall clock, such as after the computer has slept. It compares
// the wall clock with the monotonic clock.
type Jumps struct {
	clock, real time.Time
	until       time.Time // when Held stops reporting the last jump, on the monotonic clock
}

// jump is the size above which a change of the wall clock counts as a jump. It is also how long
// Jumps.Held keeps reporting a jump.
const jump = time.Minute

// Held reports whether the wall clock has jumped forward within the last minute. now is the current
// reading of that clock.
func (j *Jumps) Held(now time.Time) bool {
	now = now.Round(0) // without its monotonic reading
	real := time.Now()
	if !j.clock.IsZero() && now.Sub(j.clock)-real.Sub(j.real) > jump {
		j.until = real.Add(jump)
	}
	j.clock = now
	j.real = real
	return real.Before(j.until)
}
