package compat

import (
	"sync/atomic"
	"time"
)

var seconds atomic.Int64

// Clock is Options.Now for writing the databases. It advances by one second per call, so that the
// times of the records take little space.
func Clock() time.Time { return time.Date(2026, 1, 1, 0, 0, int(seconds.Add(1)), 0, time.UTC) }

// setBack sets Clock back by d while fn runs.
func setBack(d time.Duration, fn func()) {
	n := int64(d / time.Second)
	seconds.Add(-n)
	defer seconds.Add(n)
	fn()
}
