package callback

import (
	"context"
	"fmt"
)

// errHeldLong is the ErrGaveWay for a wait that has met a long hold.
var errHeldLong = fmt.Errorf("%w", ErrGaveWay)

// BeginLongHold announces that the caller, which holds l, is going to keep it for a long time. Until
// EndLongHold, no call that waits for l holds up others, even if it is already waiting:
//
//   - a waiter that holds other locks gives way immediately;
//   - [Lock.AcquireUnlessLong] does not wait;
//   - a call with a context from [OnLongWait] runs its function.
func (l *Lock) BeginLongHold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.long.Store(true)
	for _, t := range l.waiting {
		t.tellLong()
	}
}

// EndLongHold undoes BeginLongHold. It must be called before Release.
func (l *Lock) EndLongHold() { l.long.Store(false) }

// HeldLong reports whether a long hold is in progress.
func (l *Lock) HeldLong() bool { return l.long.Load() }

// AcquireUnlessLong is like Acquire, but returns false and no error if it meets a long hold.
func (l *Lock) AcquireUnlessLong(ctx context.Context, m *Marks, who *Waiter) (bool, error) {
	err := l.acquire(ctx, m, who, true)
	if err == errHeldLong {
		return false, nil
	}
	return err == nil, err
}

type longWaitKey struct{}

// OnLongWait returns a context that makes [Lock.Acquire] call fn whenever it has to wait for a long
// hold. The caller can then free what others need, such as its slot in a pool of workers.
func OnLongWait(ctx context.Context, fn func()) context.Context {
	return context.WithValue(ctx, longWaitKey{}, fn)
}

// tellLong tells a waiting call that a long hold is ahead of it.
func (t *turn) tellLong() {
	select {
	case t.long <- struct{}{}:
	default:
	}
}
