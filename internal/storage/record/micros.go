package record

import (
	"math"
	"time"
)

// Micros converts a time to its stored form, microseconds since 1970. A time that is out of range
// is clamped.
func Micros(t time.Time) int64 {
	us := t.UnixMicro()
	switch sec := t.Unix(); {
	case time.UnixMicro(us).Unix() == sec:
		return us
	case sec > 0:
		return math.MaxInt64
	}
	return math.MinInt64
}
