package scheduler

import (
	"sync"
	"time"
)

// Lines is a rate limiter for log messages. It allows ten lines per minute.
type Lines struct {
	mu      sync.Mutex
	since   time.Time
	n       int
	dropped int
}

const linesAMinute = 10

// Pass reports whether a line may be logged now. If so, it also returns the number of lines that
// were suppressed since the last one that was allowed.
func (l *Lines) Pass() (pass bool, dropped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since.IsZero() || time.Since(l.since) >= time.Minute {
		l.since = time.Now()
		l.n = 0
	}
	l.n++
	if l.n > linesAMinute {
		l.dropped++
		return false, 0
	}
	dropped = l.dropped
	l.dropped = 0
	return true, dropped
}
