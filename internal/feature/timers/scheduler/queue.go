// Package scheduler decides when the timers of a kind fire, and tracks the outages that extend
// them.
//
// Writes put each machine's timer into the kind's [Queue]. [Serve] finds the timers of the other
// machines, and takes the due ones from the queue. It never sees a state: to compute or fire a
// timer, it calls [Machines]. An [Uptime] records when no server could store moves.
package scheduler

import (
	"container/heap"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A Queue schedules checks for the machines of one kind. A check looks at a machine to see whether
// its timer is due, and fires the timer if so. A check is never scheduled later than the timer, but
// may be earlier: a write that postpones a timer does not postpone its check, because the write may
// fail. A Queue ignores all machines until Start is called.
//
// Checks that have fallen behind, for example after downtime, wait in a backlog. They are served in
// rotation and alternate with the checks that are on time, so no machine can starve another.
type Queue struct {
	Own     OwnWrites
	running atomic.Bool

	mu          sync.Mutex
	checks      map[string]*Check // all that wait, by ID
	future      checkHeap
	backlog     []*Check
	backlogTurn bool
	cleared     map[string]bool // the IDs that Clear was called for since the last Next
	active      map[*Check]bool // returned by Next, and not finished
	held        map[string]bool // the IDs of the active checks; nil unless the queue is exclusive
	trouble     map[string]*trouble
	wake        chan struct{}

	stopped         time.Time // when Stop was last called; zero if never
	latest          int64     // an upper bound on the Timer.Written of all checks
	fired, rejected int64
}

// A Timer describes the timer of a machine in one particular state. Times are in microseconds since
// 1970.
type Timer struct {
	At      int64  // when it is due
	Since   int64  // when it counts as overdue, if that is after At
	Written int64  // the last activity of the machine
	State   uint64 // identifies the state; 0 if the machine is checked for another reason
}

// A Check is an entry of a Queue: a machine whose timer must be looked at, at the time Timer.At.
type Check struct {
	ID string
	Timer
	Untimed uint64 // identifies a state of the machine that has no timer, as Timer.State does; or 0

	index  int  // in Queue.future; -1 in the backlog, and while the machine is held
	purged bool // the machine was purged while the check was running
}

// backlogAfter is how long a check may be overdue before it moves to the queue's backlog.
const backlogAfter = 100 * time.Millisecond

// clearedCheckDelay is how long the check of a machine without a timer stays in the queue. By then
// the write that ended the timer has normally been stored or has failed, so the check need not wait
// for it.
const clearedCheckDelay = time.Second

// Start makes the queue accept machines. It returns false if it is already running. If
// exclusive is set, Next returns no check for a machine until its previous one is finished.
func (q *Queue) Start(exclusive bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running.Load() {
		return false
	}
	q.checks = map[string]*Check{}
	q.active = map[*Check]bool{}
	q.trouble = map[string]*trouble{}
	q.wake = make(chan struct{}, 1)
	q.latest = math.MinInt64
	q.held = nil
	if exclusive {
		q.held = map[string]bool{}
	}
	q.running.Store(true)
	return true
}

// Stop empties the queue, and makes it ignore machines until the next Start. The caller must first
// finish every check that Next has returned.
func (q *Queue) Stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.running.Store(false)
	q.cleared = nil
	q.checks = nil
	q.future = nil
	q.backlog = nil
	q.active = nil
	q.trouble = nil
	q.stopped = time.Now()
}

// Running reports whether the queue accepts machines.
func (q *Queue) Running() bool { return q.running.Load() }

// Len returns the number of checks that wait.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.checks)
}

// Recheck schedules a check of a machine as soon as possible.
func (q *Queue) Recheck(id string) {
	q.Set(strings.Clone(id), Timer{At: math.MinInt64, Since: math.MaxInt64})
}

// RecheckAny calls Recheck for an arbitrary machine that waits, unless a check is running.
func (q *Queue) RecheckAny() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.active) > 0 {
		return
	}
	for id := range q.checks {
		q.set(id, Timer{At: math.MinInt64, Since: math.MaxInt64})
		return
	}
}

// Set schedules a check for the timer of a machine's current state.
func (q *Queue) Set(id string, t Timer) {
	if !q.running.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if tr := q.trouble[id]; tr != nil && tr.endsWith(t) {
		delete(q.trouble, id)
	}
	q.set(id, t)
}

// Clear records that a machine no longer has a timer. Its check cannot be dropped, because the
// write may fail, or the caller may have read an outdated state. Instead the check is brought
// forward, so that a finished game leaves the queue soon, however distant its timer was. state
// identifies the state that has no timer, or is 0.
func (q *Queue) Clear(id string, state uint64) {
	if !q.running.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.trouble, id)
	if c := q.checks[id]; c != nil {
		c.Written = math.MinInt64
		c.Untimed = state
		if q.cleared == nil {
			q.cleared = map[string]bool{}
			q.signal()
		}
		q.cleared[id] = true
	}
}

// Purged is like Clear, for a machine that no longer exists. A rejection by a check that is still
// running does not count against the machine.
func (q *Queue) Purged(id string) {
	id = strings.Clone(id)
	q.mu.Lock()
	for c := range q.active {
		c.purged = c.purged || c.ID == id
	}
	q.mu.Unlock()
	q.Clear(id, 0)
}

func (q *Queue) set(id string, t Timer) {
	if !q.running.Load() {
		return
	}
	c := q.checks[id]
	q.latest = max(q.latest, t.Written)
	if c != nil && t.State != 0 {
		c.Written = t.Written
	}
	switch {
	case c == nil:
		c = &Check{ID: id, Timer: t, index: -1}
		q.checks[id] = c
		if !q.held[id] {
			heap.Push(&q.future, c)
		}
	case t.At >= c.At:
		return
	default:
		c.Timer = t
		if c.index >= 0 {
			heap.Fix(&q.future, c.index)
		}
	}
	q.wakeFor(c)
}

func (q *Queue) wakeFor(c *Check) {
	if c.index == 0 {
		q.signal()
	}
}

func (q *Queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Next removes and returns a check that is due, or nil. The caller finishes it with Accepted,
// Delayed or Rejected.
func (q *Queue) Next(now time.Time) *Check {
	q.mu.Lock()
	defer q.mu.Unlock()
	us := now.UnixMicro()
	for id := range q.cleared {
		q.set(id, Timer{At: us + clearedCheckDelay.Microseconds(), Since: math.MaxInt64, Written: math.MinInt64})
	}
	q.cleared = nil
	for len(q.future) > 0 && q.future[0].At < us-backlogAfter.Microseconds() {
		q.backlog = append(q.backlog, heap.Pop(&q.future).(*Check))
	}
	var c *Check
	onTime := len(q.future) > 0 && q.future[0].At <= us
	prefersBacklog := q.backlogTurn || !onTime
	switch {
	case len(q.backlog) > 0 && prefersBacklog:
		c = q.backlog[0]
		q.backlog[0] = nil
		q.backlog = q.backlog[1:]
		q.backlogTurn = false
	case onTime:
		c = heap.Pop(&q.future).(*Check)
		q.backlogTurn = true
	default:
		return nil
	}
	delete(q.checks, c.ID)
	q.active[c] = true
	if q.held != nil {
		q.held[c.ID] = true
	}
	return c
}

// finish marks c, a check that Next returned, as finished. In an exclusive queue, it also schedules
// the machine's next check if one was held back while c was running.
func (q *Queue) finish(c *Check) {
	delete(q.active, c)
	delete(q.held, c.ID)
	if next := q.checks[c.ID]; next != nil && q.held != nil {
		heap.Push(&q.future, next)
		q.wakeFor(next)
	}
}

// Wake returns a channel that receives a value when the time of the next check has moved earlier,
// so that a caller who is sleeping until then can wake up.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// Pause returns how long the caller can sleep before the next check is due, but at most limit. Call
// it only after Next has returned nil.
func (q *Queue) Pause(now time.Time, limit time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	us := now.UnixMicro()
	if len(q.future) == 0 || q.future[0].At >= us+limit.Microseconds() {
		return limit
	}
	return time.Duration(max(us, q.future[0].At)-us) * time.Microsecond
}

type checkHeap []*Check

func (h checkHeap) Len() int           { return len(h) }
func (h checkHeap) Less(i, j int) bool { return h[i].At < h[j].At }

func (h checkHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *checkHeap) Push(x any) {
	c := x.(*Check)
	c.index = len(*h)
	*h = append(*h, c)
}

func (h *checkHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	c.index = -1
	*h = (*h)[:last]
	return c
}
