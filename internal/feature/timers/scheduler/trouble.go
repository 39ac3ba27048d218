package scheduler

import (
	"math"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/report"
)

// trouble tracks a machine whose timer needs special handling. Either firing the timer has failed,
// or the timer keeps coming due again immediately after it fires.
type trouble struct {
	since  int64  // when the failed timer became overdue
	state  uint64 // see Timer.State
	err    error  // why its event was rejected, or nil
	until  int64  // when the pause ends
	pauses pace.Backoff

	allowed int // how many more events may follow immediately; -1 if that is not known
}

func (t *trouble) failed() bool { return t.since != math.MaxInt64 }

// endsWith reports whether a write has replaced the timer that failed, now that the machine's timer
// is next.
func (t *trouble) endsWith(next Timer) bool {
	inSeries := t.allowed >= 0
	if !t.failed() || inSeries {
		return false
	}
	otherState := next.State != 0 && next.State != t.state
	dueLater := next.At > next.Written
	return otherState && dueLater
}

// The shortest and the longest pause before a timer whose event was rejected is tried again.
const (
	firstRetry = time.Minute
	lastRetry  = time.Hour
)

func (q *Queue) troubleOf(id string) *trouble {
	t := q.trouble[id]
	if t == nil {
		t = &trouble{since: math.MaxInt64, allowed: -1, pauses: pace.Backoff{First: firstRetry, Max: lastRetry}}
		q.trouble[id] = t
	}
	return t
}

// Accepted finishes a check that succeeded. events is the number of events that the check appended,
// which may be 0.
func (q *Queue) Accepted(c *Check, events int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.finish(c)
	q.fired += int64(events)
	if t := q.trouble[c.ID]; t != nil && t.allowed >= 0 {
		// The pause stays, since the series may be rejected again.
		t.since = math.MaxInt64
		t.err = nil
	} else {
		delete(q.trouble, c.ID)
	}
}

// Delayed finishes a check that failed for a reason unrelated to the timer or its event. It
// schedules another check after pause.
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
	if c.purged { // A new machine may have taken the ID, so check again.
		q.finish(c)
		q.retry(c, Micros(now))
		return
	}
	t := q.fail(c, now)
	if t.pauses.Last == 0 || Micros(now) >= t.until { // A check during the pause, as at the start, is no retry.
		t.pauses.Next()
	}
	t.err = err
	t.until = Micros(now.Add(t.pauses.Last))
	q.rejected++
	q.retry(c, t.until)
}

func (q *Queue) fail(c *Check, now time.Time) *trouble {
	q.finish(c)
	t := q.troubleOf(c.ID)
	t.since = min(t.since, c.overdueSince(), Micros(now))
	t.state = c.State
	t.allowed = -1
	return t
}

func (q *Queue) retry(c *Check, at int64) { q.set(c.ID, Timer{At: at, Written: math.MinInt64}) }

func (t *Timer) overdueSince() int64 { return max(t.At, t.Since) }

// Update sets the Timer of c, a check that Next returned and that is not finished yet. Call it when
// the machine turns out to have a different timer than c was scheduled for.
func (q *Queue) Update(c *Check, t Timer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c.Timer = t
}

// Allowed returns how many more events a machine's timer may fire in immediate succession, as last
// set by Allow. It returns initial if Allow was not called, was passed a negative number, or a
// check has failed since.
func (q *Queue) Allowed(id string, initial int) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.trouble[id]; t != nil && t.allowed >= 0 {
		return t.allowed
	}
	return initial
}

// Allow records how many more events a machine's timer may fire in immediate succession. The limit
// stops a timer that would fire endlessly. A negative number means that the series of events has
// ended.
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
		s.Stopped = time.Since(opened)
		if !q.stopped.IsZero() {
			s.Stopped = time.Since(q.stopped)
		}
		return s
	}
	oldest := now.UnixMicro()
	oldestStuck := int64(math.MaxInt64)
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
		oldest = min(oldest, t.since)
		if t.err == nil {
			continue
		}
		s.Stuck++
		if t.since < oldestStuck || (t.since == oldestStuck && id < s.ID) {
			oldestStuck = t.since
			s.ID = id
			s.Error = t.err.Error()
		}
	}
	s.Overdue = now.Sub(time.UnixMicro(oldest)).Truncate(time.Microsecond)
	s.Ahead = q.ahead(now)
	return s
}

// Ahead detects a clock that has been set back. It finds the latest activity of any machine with a
// timer, and returns how far that time lies after now. It returns 0 if the difference is a minute
// or less.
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
