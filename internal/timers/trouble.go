package timers

import (
	"math"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// trouble is the state of a timer that has failed, or whose events follow each other immediately.
type trouble struct {
	since int64  // when the failed timer became overdue
	state uint64 // see Timer.State
	err   error  // why its event was rejected, or nil
	until int64  // when the pause ends
	pause time.Duration

	allowed int // how many more events may follow immediately; -1 if that is not known
}

func (t *trouble) failed() bool { return t.since != math.MaxInt64 }

// The pauses after a rejection.
const (
	firstRetry = time.Minute
	lastRetry  = time.Hour
)

func (q *Queue) troubleOf(id string) *trouble {
	t := q.trouble[id]
	if t == nil {
		t = &trouble{since: math.MaxInt64, allowed: -1}
		q.trouble[id] = t
	}
	return t
}

// Accepted finishes a check that has appended the given number of events, which may be 0.
func (q *Queue) Accepted(c *Check, events int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.finish(c)
	q.fired += int64(events)
	if t := q.trouble[c.ID]; t != nil && t.allowed >= 0 {
		t.since, t.err = math.MaxInt64, nil // The pause stays, since the series may be rejected again.
	} else {
		delete(q.trouble, c.ID)
	}
}

// Delayed finishes a check that has failed through no fault of the timer, and repeats it later.
func (q *Queue) Delayed(c *Check, now time.Time, pause time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.fail(c, now)
	q.retry(c, Micros(now.Add(pause)))
}

// Rejected finishes a check whose event was rejected. It is repeated after a minute, and then after
// pauses that double up to an hour.
func (q *Queue) Rejected(c *Check, now time.Time, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.fail(c, now)
	if t.pause == 0 || Micros(now) >= t.until { // A check during the pause, as at the start, is no retry.
		t.pause = min(max(firstRetry, 2*t.pause), lastRetry)
	}
	t.err, t.until = err, Micros(now.Add(t.pause))
	q.rejected++
	q.retry(c, t.until)
}

func (q *Queue) fail(c *Check, now time.Time) *trouble {
	q.finish(c)
	t := q.troubleOf(c.ID)
	t.since, t.state, t.allowed = min(t.since, c.overdueSince(), Micros(now)), c.State, -1
	return t
}

func (q *Queue) retry(c *Check, at int64) { q.set(c.ID, Timer{At: at, Written: math.MinInt64}) }

func (t *Timer) overdueSince() int64 { return max(t.At, t.Since) }

// Update replaces the timer of an active check by the one that the machine turned out to have.
func (q *Queue) Update(c *Check, t Timer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c.Timer = t
}

// Allowed returns the number that was last passed to Allow, or initial if that was negative, or a
// check has failed since.
func (q *Queue) Allowed(id string, initial int) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.trouble[id]; t != nil && t.allowed >= 0 {
		return t.allowed
	}
	return initial
}

// Allow records how many more events of a machine may follow each other immediately. A negative
// number means that the series has ended.
func (q *Queue) Allow(id string, events int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if events >= 0 || q.trouble[id] != nil {
		q.troubleOf(id).allowed = events
	}
}

// Stats returns the state of the queue. now is the time of the timers' clock, and opened is the
// real time at which the database was opened.
func (q *Queue) Stats(now, opened time.Time) report.TimerStats {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := report.TimerStats{Running: q.running.Load(), Fired: q.fired, Rejected: q.rejected}
	if !s.Running {
		if s.Stopped = time.Since(opened); !q.stopped.IsZero() {
			s.Stopped = time.Since(q.stopped)
		}
		return s
	}
	oldest, oldestStuck := now.UnixMicro(), int64(math.MaxInt64)
	if len(q.future) > 0 {
		oldest = min(oldest, q.future[0].overdueSince())
	}
	for _, c := range q.backlog {
		oldest = min(oldest, c.overdueSince())
	}
	for c := range q.active {
		oldest = min(oldest, c.overdueSince())
	}
	for id, t := range q.trouble {
		if oldest = min(oldest, t.since); t.err == nil {
			continue
		}
		if s.Stuck++; t.since < oldestStuck || t.since == oldestStuck && id < s.ID {
			oldestStuck, s.ID, s.Error = t.since, id, t.err.Error()
		}
	}
	s.Overdue, s.Ahead = now.Sub(time.UnixMicro(oldest)).Truncate(time.Microsecond), q.ahead(now)
	return s
}

// Ahead returns how far the last activity of a machine with a timer is after now, if that is more
// than a minute. The clock has been set back then.
func (q *Queue) Ahead(now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ahead(now)
}

func (q *Queue) ahead(now time.Time) time.Duration {
	limit := now.Add(jump).UnixMicro()
	if q.latest <= limit {
		return 0
	}
	q.latest = math.MinInt64
	for _, c := range q.future {
		q.latest = max(q.latest, c.Written)
	}
	if q.latest <= limit {
		return 0
	}
	return time.UnixMicro(q.latest).Sub(now)
}
