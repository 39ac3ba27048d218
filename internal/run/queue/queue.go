// Package queue combines the writes of many goroutines into groups, for group commit.
//
// A Queue holds a bounded number of items and bytes. A caller first reserves a slot, so that
// pushing never blocks and can be done under a lock. Waiting for a slot is a separate call, so that
// it can be done without the lock. A single goroutine takes everything in the queue as one group,
// runs it, and takes the next group once the callers that it has woken have had a chance to push
// again. There is no timer, unless all items of the group are patient.
//
// A patient item may wait for a given time, so that more items share its group. It counts only
// against the limit in bytes, so that its callers can continue while the committer is stalled.
package queue

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/budget"
)

// Errors returned by Reserve.
var (
	ErrFull   = errors.New("commit: queue is full")
	ErrClosed = errors.New("commit: queue is closed")
)

// yields is the maximum number of times that the committer yields the processor before it takes a
// group. It yields only while the queue is still growing, or a caller has reserved a slot but not
// pushed yet. This enlarges groups without a timer.
const yields = 64

// Queue collects items for the committer, the goroutine that runs groups. It is safe for concurrent
// use.
type Queue[T any] struct {
	maxItems int
	maxBytes int64
	claim    *budget.Claim // lowers maxBytes, but never to 0, so only free has to wake the callers
	run      func(group []T, free func())

	mu       sync.Mutex
	freed    *sync.Cond // a slot was released, or the queue was closed
	work     *sync.Cond // there is an item, or the queue was closed
	idle     *sync.Cond // nothing is queued and nothing runs
	items    []T
	round    *Round // of items
	target   int    // the number of items for which awaitWoken waits; otherwise 0
	reserved int    // slots in use, including slots for queued and running items
	lent     int    // reserved slots that do not count against maxItems
	patient  int    // queued and running patient items, which do not count either
	bytes    int64  // total size of queued and running items
	waiting  int    // number of callers waiting for a slot
	running  bool
	closed   bool
	done     chan struct{}
}

// New starts a committer that calls run for one group at a time. run owns the slice until it
// returns. It may call free once, as soon as it knows the group's outcome and before it reports
// that outcome. free releases the group's slots, which otherwise happens when run returns.
//
// A group with more than maxItems patient items is passed to run in parts of that size.
func New[T any](maxItems int, maxBytes int64, claim *budget.Claim, run func(group []T, free func())) *Queue[T] {
	q := &Queue[T]{maxItems: maxItems, maxBytes: maxBytes, claim: claim, run: run, done: make(chan struct{})}
	q.freed, q.work, q.idle = sync.NewCond(&q.mu), sync.NewCond(&q.mu), sync.NewCond(&q.mu)
	go q.loop()
	return q
}

// Reserve reserves a slot without blocking. It returns ErrFull if there is none, ErrClosed after
// Close, and the cause of ctx if ctx is done. Each reserved slot must be used with Push or returned
// with Release. The item is going to be pushed with the given delay.
func (q *Queue[T]) Reserve(ctx context.Context, delay time.Duration) error {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.fits(delay):
		q.reserved++
		return nil
	case q.closed:
		return ErrClosed
	}
	return ErrFull
}

// ReserveExtra is like Reserve, but exceeds the limits if necessary. It is for an item that belongs
// to one that was just pushed.
func (q *Queue[T]) ReserveExtra() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return ErrClosed
	}
	q.reserved++
	return nil
}

// Await waits until the queue has a free slot for an item with the given delay. It does not reserve
// the slot, so one slot may wake several callers. It returns ErrClosed after Close, and the cause of
// ctx if ctx is done.
func (q *Queue[T]) Await(ctx context.Context, delay time.Duration) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		q.mu.Lock()
		q.freed.Broadcast()
		q.mu.Unlock()
	})
	defer stop()
	q.waiting++
	defer func() { q.waiting-- }()
	for !q.fits(delay) {
		if q.closed {
			return ErrClosed
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		q.freed.Wait()
	}
	return nil
}

// fits reports whether there is a slot for an item with the given delay. q.mu must be held.
func (q *Queue[T]) fits(delay time.Duration) bool {
	itemFits := delay > 0 || q.reserved-q.lent-q.patient < q.maxItems
	return !q.closed && itemFits && q.bytes < q.claim.AtMost(q.maxBytes)
}

// Lend lets another caller use the capacity of a reserved slot until Reclaim is called. The slot's
// owner calls Lend when it may be blocked on something else for a long time. The owner can still
// push at any time, in which case the queue exceeds its limit by one item.
func (q *Queue[T]) Lend() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lent++
	if q.waiting > 0 {
		q.freed.Broadcast()
	}
}

// Reclaim undoes a Lend. It may be called before or after the slot is used or released.
func (q *Queue[T]) Reclaim() {
	q.mu.Lock()
	q.lent--
	q.mu.Unlock()
}

// Release returns a reserved slot that was not used.
func (q *Queue[T]) Release() {
	q.mu.Lock()
	q.free(1, 0)
	q.mu.Unlock()
}

// free releases slots and bytes. q.mu must be held.
func (q *Queue[T]) free(n int, bytes int64) {
	q.reserved -= n
	q.bytes -= bytes
	q.claim.Hold(q.bytes)
	if q.waiting > 0 {
		q.freed.Broadcast()
	}
	if q.reserved == 0 {
		q.idle.Broadcast()
	}
}

// Push queues an item of the given size in a reserved slot. It never blocks. Items run in the order
// in which they were pushed. It returns the Round of the item's group.
//
// If delay is positive, the item is patient: its group may wait that long for more items. A group
// waits only while all its items allow it, no goroutine waits for its Round, and the queue is at
// most a quarter full.
func (q *Queue[T]) Push(item T, bytes int64, delay time.Duration) *Round {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		q.round = &Round{ran: make(chan struct{}), work: q.work}
	}
	q.items = append(q.items, item)
	q.bytes += bytes
	q.claim.Hold(q.bytes)
	if delay > 0 {
		q.patient++
		q.round.patient++
		if q.waiting > 0 && q.fits(0) { // The item no longer takes a slot.
			q.freed.Broadcast()
		}
	}
	switch r := q.round; {
	case delay <= 0 || !q.mayHold():
		r.release()
	case len(q.items) == 1 || r.held.Load():
		r.hold(delay)
	}
	if (len(q.items) == 1 && !q.running) || len(q.items) == q.target {
		q.work.Signal()
	}
	return q.round
}

// mayHold reports whether the next group may wait for more items. A fuller queue would leave too
// little room for a stall. q.mu must be held.
func (q *Queue[T]) mayHold() bool {
	return !q.closed && len(q.items) <= q.maxItems/4 && q.bytes <= q.claim.AtMost(q.maxBytes)/4
}

// Patient returns the number of queued and running patient items, and the only limit that applies
// to them.
func (q *Queue[T]) Patient() (items int, maxBytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.patient, q.claim.AtMost(q.maxBytes)
}

// Len returns the number of reserved slots and the total size in bytes of the queued and running
// items. A slot counts as reserved until it is released or its item has run.
func (q *Queue[T]) Len() (items int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.reserved, q.bytes
}

// Close makes Reserve fail, waits until all reserved slots have been released or their items have
// run, and stops the committer. It may be called more than once.
func (q *Queue[T]) Close() {
	q.mu.Lock()
	q.closed = true
	if q.round != nil {
		q.round.release()
	}
	q.freed.Broadcast()
	for q.reserved > 0 {
		q.idle.Wait()
	}
	q.work.Signal()
	q.mu.Unlock()
	<-q.done
}

// gatherTime limits how long gather waits for more items. Limiting the number of yields is not
// enough: while all processors are busy, a single yield can take 10 ms or more.
const gatherTime = 2 * time.Millisecond

// gather gives other goroutines a chance to add items to the next group. It yields the processor
// for as long as the queue keeps growing, or a caller has reserved a slot but not pushed yet.
// Before the first yield, the queue counts as growing if it holds more than expected items. q.mu
// must be held.
func (q *Queue[T]) gather(expected int) {
	var began time.Time
	for n := 0; n < yields && (len(q.items) > expected || q.reserved-q.lent > len(q.items)); n++ {
		if n == 0 {
			began = time.Now()
		} else if time.Since(began) > gatherTime {
			return
		}
		expected = len(q.items)
		q.mu.Unlock()
		runtime.Gosched()
		q.mu.Lock()
	}
}

// restGroups is how many groups are formed without awaitWoken after it has waited in vain.
const restGroups = 16

// awaitWoken sleeps until the queue has target items, or all goroutines that the previous round has
// woken have run. Otherwise a few busy writers would form two groups that take turns, and pay for
// twice as many syncs. The goroutines are runnable, so this needs no timer. Yielding cannot replace
// it, because with an idle processor a yield returns at once. q.mu must be held.
func (q *Queue[T]) awaitWoken(previous *Round, target int) {
	q.target = target
	previous.awaited.Store(true)
	for len(q.items) < target && previous.sleepers.Load() > 0 {
		q.work.Wait()
	}
	previous.awaited.Store(false)
	q.target = 0
}

// loop runs groups until the queue is closed and empty.
func (q *Queue[T]) loop() {
	defer close(q.done)
	var spare []T
	var round *Round // of the previous group
	previous := 0    // the size of that group
	rest := 0        // see restGroups
	for {
		q.mu.Lock()
		target := 0
		rest = max(0, rest-1)
		if rest == 0 && round != nil && previous+len(q.items) > 1 {
			target = previous + len(q.items)
			q.awaitWoken(round, target)
		}
		q.running = false
		expected := 0
		if previous == 1 && len(q.items) == 0 {
			// There is probably only one writer. A yield would not enlarge its group, and
			// would wake another thread.
			expected = 1
		}
		for len(q.items) == 0 || q.round.held.Load() {
			if q.closed && q.reserved == 0 {
				q.mu.Unlock()
				return
			}
			q.work.Wait()
		}
		q.running = true
		if target == 0 || len(q.items) < target {
			q.gather(expected)
		}
		group, bytes := q.items, q.bytes
		q.items = spare
		previous = len(group)
		round = q.round
		q.mu.Unlock()
		if 2*len(group) <= target { // The woken goroutines did not come back.
			rest = restGroups
		}

		freed := false
		free := func() {
			if freed {
				return
			}
			freed = true
			q.mu.Lock()
			q.patient -= round.patient
			q.free(len(group), bytes) // the bytes of items pushed since stay counted
			q.mu.Unlock()
		}
		last := group
		for round.patient > q.maxItems && len(last) > q.maxItems { // These piled up during a stall.
			q.run(last[:q.maxItems], func() {})
			last = last[q.maxItems:]
		}
		q.run(last, free)
		free()
		close(round.ran)
		clear(group)
		spare = group[:0]
	}
}
