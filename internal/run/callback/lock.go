package callback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrBusy is returned when too many calls are already waiting for a lock.
var ErrBusy = errors.New("savepoint: busy")

// Lock is a lock that may be held while an application function runs. Waiting calls acquire it in
// FIFO order. The zero Lock is unlocked.
type Lock struct {
	state  atomic.Uint32          // lockFree, lockHeld or lockWanted
	stuck  atomic.Bool            // a wait exceeded maxHold, and none has succeeded since
	long   atomic.Bool            // see BeginLongHold; set only while mu is held
	holder atomic.Pointer[Waiter] // the holder, if it came from NewWaiter

	mu      sync.Mutex
	waiting []*turn // waiting calls in FIFO order; guarded by mu
}

// The states of a Lock. Once the state is lockWanted, it may be changed only while mu is held.
const (
	lockFree   = iota
	lockHeld   // held, with no waiters
	lockWanted // held, possibly with waiters; Release hands it over
)

// A turn represents one call that is waiting for a Lock.
type turn struct {
	came  chan struct{} // receives a value when the call has the lock
	long  chan struct{} // receives a value when a long hold is ahead of the call
	timer *time.Timer
}

func newTurn() any {
	return &turn{make(chan struct{}, 1), make(chan struct{}, 1), time.NewTimer(nestedCheckDelay)}
}

// Acquire takes the lock. It fails with:
//
//   - the cause of ctx, if ctx is done first;
//   - ErrNested, if the lock does not become free soon and the caller is inside a callback;
//   - ErrBusy, if too many calls are already waiting;
//   - ErrGaveWay, if who holds other locks and must release them first.
func (l *Lock) Acquire(ctx context.Context, m *Marks, who *Waiter) error {
	return l.acquire(ctx, m, who, who.holds > 0)
}

// acquire implements Acquire. If avoidsLong is set, it returns errHeldLong instead of waiting for a
// long hold.
func (l *Lock) acquire(ctx context.Context, m *Marks, who *Waiter, avoidsLong bool) error {
	if l.TryAcquire() {
		return nil
	}
	if avoidsLong && l.HeldLong() {
		return errHeldLong
	}
	t := m.turns.Get().(*turn)
	defer m.turns.Put(t)
	if acquired, err := l.enqueue(t, m, who); acquired || err != nil {
		return err
	}
	err := l.await(ctx, t, m, who, avoidsLong)
	if err != nil && l.leave(t) {
		return err
	}
	if err != nil { // the lock was handed over just as the wait failed
		<-t.came
	}
	l.stuck.Store(false)
	return nil
}

// enqueue takes the lock if it has become free, and otherwise adds t to the waiters.
func (l *Lock) enqueue(t *turn, m *Marks, who *Waiter) (acquired bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.state.CompareAndSwap(lockHeld, lockWanted) && l.state.Load() != lockWanted {
		if l.TryAcquire() {
			return true, nil
		}
	}
	if len(l.waiting) >= m.maxWaiting && !who.unlimited {
		return false, fmt.Errorf("%w: %d calls are already waiting for the same lock", ErrBusy, m.maxWaiting)
	}
	select {
	case <-t.long: // left over from an earlier wait
	default:
	}
	if l.HeldLong() {
		t.tellLong()
	}
	l.waiting = append(l.waiting, t)
	return false, nil
}

// await waits until t has the lock, or returns the reason for giving up.
func (l *Lock) await(ctx context.Context, t *turn, m *Marks, who *Waiter, avoidsLong bool) error {
	if who.holds > 0 {
		bounded, end := who.wait(ctx, m, l)
		defer end()
		ctx = bounded
	}
	t.timer.Reset(nestedCheckDelay)
	defer t.timer.Stop()
	checkNested := t.timer.C
	for {
		select {
		case <-t.came:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.long:
			if avoidsLong {
				return errHeldLong
			}
			if stepAside, ok := ctx.Value(longWaitKey{}).(func()); ok {
				stepAside()
			}
		case <-checkNested:
			if err := findNested(stack(), m.number, who.own); err != nil {
				return err
			}
			checkNested = nil
		}
	}
}

// leave removes t from the waiters. It returns false if t already has the lock.
func (l *Lock) leave(t *turn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, t)
	if i < 0 {
		return false
	}
	l.waiting = slices.Delete(l.waiting, i, i+1)
	return true
}

// TryAcquire takes the lock if it is free.
func (l *Lock) TryAcquire() bool { return l.state.CompareAndSwap(lockFree, lockHeld) }

// Wanted reports whether a call is waiting for the lock, which the caller holds. That call may still
// give up.
func (l *Lock) Wanted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0
}

// Release frees the lock, or hands it over to the call that has waited longest.
func (l *Lock) Release() {
	if l.state.CompareAndSwap(lockHeld, lockFree) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 { // all waiters have given up
		l.waiting = nil
		l.state.Store(lockFree)
		return
	}
	next := l.waiting[0]
	l.waiting = slices.Delete(l.waiting, 0, 1)
	next.came <- struct{}{}
}
