package looplab

import (
	"context"
	"runtime"
	"strings"
)

// A turn is a lock that serializes the calls on one FSM. Without it, the looplab/fsm library runs
// the callbacks of the wrong state if two goroutines fire concurrently. A call from a callback does
// not wait for the lock, because it would deadlock.
type turn chan struct{} // holds a token while no call has the turn

func newTurn() turn {
	t := make(turn, 1)
	t <- struct{}{}
	return t
}

// begin waits for the turn and returns a function that releases it.
func (t turn) begin(ctx context.Context) (end func(), err error) {
	select {
	case <-t:
		return t.end, nil
	default:
	}
	if inCallback(ctx) {
		return func() {}, nil
	}
	select {
	case <-t:
		return t.end, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (t turn) end() { t <- struct{}{} }

// inCallback reports whether the caller is an FSM callback, or a goroutine that uses the context of
// one. That is the case if ctx belongs to a call in progress, or if the function run is on the call
// stack.
func inCallback(ctx context.Context) bool {
	if callOf(ctx).running() {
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
			if strings.HasSuffix(f.Function, "adapter/looplab.run") {
				return true
			}
		}
	}
}

// run calls a library method that invokes callbacks. inCallback looks for run on the call stack.
//
//go:noinline
func run(method func() error) error { return method() }
