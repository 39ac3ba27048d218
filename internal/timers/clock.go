package timers

import (
	"math"
	"time"
)

// Micros returns the first microsecond since 1970 that is not before a time, and for a time that no
// int64 can hold the nearest one that it can.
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

// Jumps finds out that the wall clock has got ahead of the time that has passed, as after the
// computer has slept.
type Jumps struct {
	clock, real time.Time
	until       time.Time // by real time
}

// jump is by how much the clock gets ahead, and for how long Held then holds.
const jump = time.Minute

// Held reports whether the clock, which shows now, has jumped ahead less than a minute ago.
func (j *Jumps) Held(now time.Time) bool {
	now, real := now.Round(0), time.Now()
	if !j.clock.IsZero() && now.Sub(j.clock)-real.Sub(j.real) > jump {
		j.until = real.Add(jump)
	}
	j.clock, j.real = now, real
	return real.Before(j.until)
}
