// Package timers knows when which machine is to be looked at, because its timer may be due.
package timers

import (
	"container/heap"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Queue has the machines of a kind in the order of the time when they are to be looked at. That is never later than the timer of a machine, and may be
// earlier: a write that makes the timer later changes nothing here, because it may fail. The zero Queue takes nothing until Start.
type Queue struct {
	running atomic.Bool
	mu      sync.Mutex
	looks   map[string]*Look
	next    looks
	trouble map[string]*trouble
	wake    chan struct{}
}

// Look says when a machine is to be looked at.
type Look struct {
	ID    string
	At    int64  // in microseconds since 1970
	State uint64 // identifies the state whose timer is at At; 0 if there is another reason to look

	place int // in Queue.next
}

// trouble is what is wrong with the timer of a machine.
type trouble struct {
	until int64         // when the pause ends, see Micros
	pause time.Duration // since the event was refused last
	hurry int           // events in a row, each of which was due as soon as the one before it was appended
}

const (
	firstRetry = time.Minute
	lastRetry  = time.Hour
	mostHurry  = 64
)

// Start lets the queue take machines. It returns false if it does so already.
func (q *Queue) Start() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running.Load() {
		return false
	}
	q.looks, q.trouble, q.wake = map[string]*Look{}, map[string]*trouble{}, make(chan struct{}, 1)
	q.running.Store(true)
	return true
}

// Stop forgets all machines.
func (q *Queue) Stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.running.Store(false)
	q.looks, q.next, q.trouble = nil, nil, nil
}

// Running reports whether the queue takes machines.
func (q *Queue) Running() bool { return q.running.Load() }

// Set notes that a machine is to be looked at at a time, the zero time for at once. state identifies the state whose timer it is, or is 0.
func (q *Queue) Set(id string, at time.Time, state uint64) {
	if !q.running.Load() {
		return
	}
	next := Micros(at)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.set(id, next, state)
}

func (q *Queue) set(id string, next int64, state uint64) {
	if !q.running.Load() {
		return
	}
	l := q.looks[id]
	switch {
	case l == nil:
		l = &Look{ID: id, At: next, State: state}
		q.looks[id] = l
		heap.Push(&q.next, l)
	case next < l.At:
		l.At, l.State = next, state
		heap.Fix(&q.next, l.place)
	default:
		return
	}
	if l.place == 0 {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
}

// Next returns the machine that is to be looked at first, if that is now, and forgets it.
func (q *Queue) Next(now time.Time) (l Look, due bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.next) == 0 || q.next[0].At > now.UnixMicro() {
		return l, false
	}
	l = *heap.Pop(&q.next).(*Look)
	delete(q.looks, l.ID)
	return l, true
}

// Refused notes that the event of a machine was refused: it is to be looked at after a minute, and after twice the time whenever that happens again, up to an hour.
func (q *Queue) Refused(id string, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.running.Load() {
		return
	}
	t := q.troubleOf(id)
	if t.hurry = 0; t.pause == 0 || Micros(now) >= t.until { // a look before the pause has ended, as at the start, is no retry
		t.pause = min(max(firstRetry, 2*t.pause), lastRetry)
	}
	t.until = Micros(now.Add(t.pause))
	q.set(id, t.until, 0)
}

// Accepted notes that nothing was refused. hurry says that an event was appended, and that the next one is due by then already.
func (q *Queue) Accepted(id string, hurry bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !hurry {
		delete(q.trouble, id)
	} else if q.running.Load() {
		q.troubleOf(id).hurry++
	}
}

// Hurries returns for how many events in a row Accepted was told to hurry, and whether they are too many.
func (q *Queue) Hurries(id string) (events int, tooMany bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := q.trouble[id]; t != nil {
		events = t.hurry
	}
	return events, events >= mostHurry
}

func (q *Queue) troubleOf(id string) *trouble {
	t := q.trouble[id]
	if t == nil {
		t = new(trouble)
		q.trouble[id] = t
	}
	return t
}

// Wake returns a channel that receives a value when there is an earlier first machine.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// Pause returns how long nothing is to be looked at, most at most.
func (q *Queue) Pause(now time.Time, most time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	us := now.UnixMicro()
	if len(q.next) == 0 || q.next[0].At >= us+most.Microseconds() {
		return most
	}
	return time.Duration(max(0, q.next[0].At-us)) * time.Microsecond
}

// Micros returns the first microsecond since 1970 that is not before a time, and for a time that no int64 can hold the nearest one that it can.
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

type looks []*Look

func (h looks) Len() int           { return len(h) }
func (h looks) Less(i, j int) bool { return h[i].At < h[j].At }
func (h looks) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}
func (h *looks) Push(x any) {
	l := x.(*Look)
	l.place = len(*h)
	*h = append(*h, l)
}
func (h *looks) Pop() any {
	old := *h
	l := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return l
}

// Jumps finds out that the wall clock has got ahead of the time that has passed, as after the computer has slept.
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

// Lines keeps a log from being filled: it lets ten lines a minute pass.
type Lines struct {
	mu      sync.Mutex
	since   time.Time
	n       int
	dropped int
}

const linesAMinute = 10

// Pass reports whether a line may be written, and how many were not before it.
func (l *Lines) Pass() (pass bool, dropped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since.IsZero() || time.Since(l.since) >= time.Minute {
		l.since, l.n = time.Now(), 0
	}
	if l.n++; l.n > linesAMinute {
		l.dropped++
		return false, 0
	}
	dropped, l.dropped = l.dropped, 0
	return true, dropped
}
