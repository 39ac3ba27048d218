package stateless

import (
	"context"
	"runtime"
	"strings"
	"sync"

	"github.com/qmuntal/stateless"
)

// turns serializes the Fire calls on one machine. A turn is the time during which one call has the
// machine to itself. Triggers that actions fire during a turn are queued.
//   - A call from outside an action waits for its turn, and returns the result of its own trigger.
//   - A call from an action never waits for a turn in progress, so two machines whose actions fire
//     at each other do not deadlock. Its trigger is queued, and is handled before that turn ends.
type turns struct {
	token chan struct{} // holds a token while no turn is in progress

	mu     sync.Mutex
	open   bool // a turn is in progress and will handle queued triggers
	queued []trigger
}

// A trigger holds the arguments of one Fire call.
type trigger struct {
	ctx  context.Context
	name stateless.Trigger
	args []any
}

func newTurns() *turns {
	t := &turns{token: make(chan struct{}, 1)}
	t.token <- struct{}{}
	return t
}

// begin waits for the turn. It fails if ctx is done.
func (t *turns) begin(ctx context.Context) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	select {
	case <-t.token:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	t.mu.Lock()
	t.open = true
	t.mu.Unlock()
	return nil
}

// next removes and returns the oldest queued trigger. If the queue is empty, it returns false, and
// no more triggers can be queued in this turn.
func (t *turns) next() (trigger, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queued) == 0 {
		t.open = false
		return trigger{}, false
	}
	first := t.queued[0]
	t.queued = t.queued[1:]
	return first, true
}

// end ends the turn. It drops any triggers that are still queued after a panic.
func (t *turns) end() {
	t.mu.Lock()
	t.queued, t.open = nil, false
	t.mu.Unlock()
	t.token <- struct{}{}
}

// queue queues a trigger if a turn is in progress, and reports whether it did.
func (t *turns) queue(tr trigger) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open {
		t.queued = append(t.queued, tr)
	}
	return t.open
}

// busy reports whether a turn is in progress.
func (t *turns) busy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open
}

// inAction reports whether the caller is an action or another function that a Machine called for a
// trigger, or a goroutine that uses the context of such a function. That is the case if ctx belongs
// to a trigger that is being handled, or if Machine.handle is on the call stack.
func inAction(ctx context.Context) bool {
	if firingOf(ctx).running() {
		return true
	}
	pcs := make([]uintptr, 64)
	for skip := 0; ; skip += len(pcs) {
		n := runtime.Callers(skip, pcs)
		if n == 0 {
			return false
		}
		frames := runtime.CallersFrames(pcs[:n])
		for more := true; more; {
			var f runtime.Frame
			f, more = frames.Next()
			if strings.HasSuffix(f.Function, "adapter/stateless.(*Machine).handle") {
				return true
			}
		}
	}
}
