package callback

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// ErrGaveWay is returned when a caller that holds locks must stop waiting for another lock, because
// the wait would deadlock or would block other calls for too long. The caller must release all its
// locks, wait for the lock that it did not get, and start over.
var ErrGaveWay = fmt.Errorf("%w: this call is blocking others: return this error so that the callback is retried", ErrBusy)

// errTooLong is the ErrGaveWay for a wait that timed out.
var errTooLong = fmt.Errorf("%w", ErrGaveWay)

// maxHold is how long a waiter may wait for a lock while it holds others. After a timeout, the same
// waiter may wait longer for that lock the next time.
const maxHold = time.Second

// Waiter identifies the caller of [Lock.Acquire]. It is [Call], [Library], or a result of
// [Marks.NewWaiter]. Only the last of these may wait for a lock while holding others.
//
// A waiter waits for one lock at a time, and a lock has one holder. A deadlock can therefore be
// found by following the chain from a lock to its holder, then to the lock that the holder is
// waiting for, and so on. If a new wait closes a cycle, the youngest waiter in the cycle gives way:
// its Acquire fails with [ErrGaveWay]. The oldest waiter never gives way, so every waiter
// eventually gets its locks.
type Waiter struct {
	unlimited bool // exempt from the limit on waiting calls
	own       int  // how many of the callbacks around Acquire the waiter itself is running

	number uint64                  // higher for younger waiters
	holds  int                     // number of locks held; see Hold
	limits map[*Lock]time.Duration // the next timeout for each lock that has timed out before

	wants   *Lock                   // guarded by waits.mu; nil unless it is waiting
	giveWay context.CancelCauseFunc // cancels the wait; guarded by waits.mu
}

// Call and Library are shared by all callers of [Lock.Acquire] that hold no other lock.
var (
	Call    = &Waiter{}                // a call from the application
	Library = &Waiter{unlimited: true} // the library itself, which may wait however many others do
)

// waits synchronizes the waiters of one database that wait while holding locks.
type waits struct {
	mu       sync.Mutex
	youngest atomic.Uint64 // number of the youngest waiter
}

// NewWaiter returns a waiter that may hold several locks. It is for a call that runs one callback
// and takes the locks from inside that callback. The new waiter is younger than all existing ones,
// so it is the first to give way in a deadlock.
func (m *Marks) NewWaiter() *Waiter {
	return &Waiter{own: 1, number: m.waits.youngest.Add(1), limits: map[*Lock]time.Duration{}}
}

// Hold records that w holds l, until Drop is called. w keeps l while it waits for other locks.
func (w *Waiter) Hold(l *Lock) {
	l.holder.Store(w)
	w.holds++
}

// Drop records that w is about to release l.
func (w *Waiter) Drop(l *Lock) {
	l.holder.Store(nil)
	w.holds--
}

// wait records that w is waiting for l while holding other locks. The returned context is canceled
// with ErrGaveWay when w has to give way. The caller must call end after the wait.
func (w *Waiter) wait(ctx context.Context, m *Marks, l *Lock) (bounded context.Context, end func()) {
	limit, again := w.limits[l]
	if !again && !l.stuck.Load() {
		limit = maxHold
	}
	ctx, giveWay := context.WithCancelCause(ctx)
	bounded, stop := context.WithTimeoutCause(ctx, limit, errTooLong)
	m.waits.mu.Lock()
	defer m.waits.mu.Unlock()
	w.wants, w.giveWay = l, giveWay
	if youngest := w.deadlock(); youngest != nil {
		youngest.wants = nil
		youngest.giveWay(ErrGaveWay)
	}
	return bounded, func() {
		if context.Cause(bounded) == errTooLong {
			l.stuck.Store(true)
			w.limits[l] = limit + maxHold
		}
		stop()
		giveWay(nil)
		m.waits.mu.Lock()
		defer m.waits.mu.Unlock()
		w.wants = nil
	}
}

// deadlock returns the youngest waiter in the cycle that w's wait has closed, or nil if there is no
// cycle. The caller must hold waits.mu.
func (w *Waiter) deadlock() *Waiter {
	youngest := w
	for next := w.wants.holder.Load(); next != w; next = next.wants.holder.Load() {
		if next == nil || next.wants == nil { // the holder is not waiting
			return nil
		}
		if next.number > youngest.number {
			youngest = next
		}
	}
	return youngest
}
