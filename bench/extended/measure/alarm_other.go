//go:build !linux

package measure

import "time"

// An alarm wakes a goroutine. On this system it may be late, which adds to the measured latencies.
type alarm struct{}

func newAlarm() (*alarm, error) { return new(alarm), nil }

func (*alarm) sleepUntil(due time.Time) error {
	time.Sleep(time.Until(due))
	return nil
}

func (*alarm) close() {}
