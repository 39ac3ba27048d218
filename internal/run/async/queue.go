// Package async calls application functions without waiting for them.
//
// Log handlers and hooks are application code that the library calls from many places, including
// with locks held and from the goroutine that commits. They therefore run in a separate goroutine,
// where they can block, panic or call the library without stalling or crashing it.
package async

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"time"
)

// Queue runs calls one at a time, in order. Its goroutine exists only while there are calls to run.
// A Queue is safe for concurrent use.
type Queue struct {
	most   int                         // maximum number of queued calls; further ones are dropped
	onLost func(dropped, failed int64) // called on the queue's goroutine after calls were lost; may panic

	mu       sync.Mutex
	calls    []func()
	running  bool
	idle     chan struct{} // closed when the goroutine exits; nil unless Flush has waited
	lost     counts
	reported counts // the part of lost that was reported
}

// counts holds the numbers of lost calls.
type counts struct {
	dropped int64 // the queue was full
	failed  int64 // the function panicked or called runtime.Goexit
}

// NewQueue returns a queue whose capacity is the argument most. After calls are lost, the queue
// calls onLost with the numbers of calls that were dropped and that failed since the previous
// report; see [Queue.Lost].
func NewQueue(most int, onLost func(dropped, failed int64)) *Queue {
	return &Queue{most: most, onLost: onLost}
}

// Lost returns the total numbers of calls that were dropped because the queue was full, and that
// failed by panicking or calling runtime.Goexit.
func (q *Queue) Lost() (dropped, failed int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lost.dropped, q.lost.failed
}

// flushWait is how long Flush waits.
const flushWait = time.Second

// Flush waits until all queued calls have run, ctx is done, or a second has passed. If it is called
// from inside a queued call, it returns immediately.
func (q *Queue) Flush(ctx context.Context) {
	q.mu.Lock()
	if !q.running || inCall() {
		q.mu.Unlock()
		return
	}
	if q.idle == nil {
		q.idle = make(chan struct{})
	}
	idle := q.idle
	q.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, flushWait)
	defer cancel()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// Waiting returns the number of queued calls.
func (q *Queue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.calls)
}

// Add queues a call. If the queue is full, the call is dropped, unless must is set.
func (q *Queue) Add(call func(), must bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.calls) >= q.most && !must {
		q.lost.dropped++
		return
	}
	q.calls = append(q.calls, call)
	if !q.running {
		q.running = true
		go q.run()
	}
}

// inCall reports whether the caller is running on a queue's goroutine.
func inCall() bool {
	var pcs [64]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for {
		f, more := frames.Next()
		if strings.HasSuffix(f.Function, "internal/run/async.(*Queue).run") {
			return true
		}
		if !more {
			return false
		}
	}
}

// run runs calls until the queue is empty.
func (q *Queue) run() {
	ended := false
	defer func() {
		if !ended { // the function has called runtime.Goexit
			go q.run()
		}
	}()
	for {
		call, ok := q.next()
		if !ok {
			ended = true
			return
		}
		if q.make(call) {
			q.reportLost()
		}
	}
}

// next dequeues the first call. If there is none, it marks the queue as idle and returns false, and
// the queue's goroutine must exit.
func (q *Queue) next() (call func(), ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.calls) == 0 {
		q.running, q.calls = false, nil
		if q.idle != nil {
			close(q.idle)
			q.idle = nil
		}
		return nil, false
	}
	call = q.calls[0]
	q.calls[0] = nil
	q.calls = q.calls[1:]
	return call, true
}

// make runs a call and reports whether it returned normally.
func (q *Queue) make(call func()) (returned bool) {
	defer func() {
		if !returned {
			_ = recover() // only counted, because formatting the value could panic again
			q.mu.Lock()
			q.lost.failed++
			q.mu.Unlock()
		}
	}()
	call()
	return true
}

// reportLost reports how many calls were lost since the last report.
func (q *Queue) reportLost() {
	q.mu.Lock()
	lost, reported := q.lost, q.reported
	q.mu.Unlock()
	if lost != reported && q.make(func() { q.onLost(lost.dropped-reported.dropped, lost.failed-reported.failed) }) {
		q.mu.Lock()
		q.reported = lost
		q.mu.Unlock()
	}
}
