package looplab

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/looplab/fsm"
)

// A call represents one call of Event. It is stored in the context that the callbacks receive.
//
// The looplab/fsm library checks the context once more after the last callback that can cancel an
// event. If the context were canceled between the write and that check, the database would hold the
// new state, while the FSM would stay in the old one and reject all further events. The caller's
// cancellation therefore propagates to the call's context only until the transition is stored.
type call struct {
	outer context.Context           // the caller's context
	keep  func() bool               // detaches the call from outer; returns false if outer is already done
	event atomic.Pointer[fsm.Event] // nil until the callbacks run
	from  *call                     // the call whose callback made this call, or nil
	ended atomic.Bool
}

type callKey struct{}

// callOf returns the call that a context belongs to, or nil.
func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// running reports whether this call, or a call whose callback made it, is still in progress.
func (c *call) running() bool {
	return c != nil && (!c.ended.Load() || c.from.running())
}

// begin starts a call, and returns the context for its callbacks. The caller must call end when the
// call is over.
func begin(outer context.Context) (ctx context.Context, c *call, end func()) {
	inner, cancel := context.WithCancelCause(context.WithoutCancel(outer))
	stop := context.AfterFunc(outer, func() { cancel(context.Cause(outer)) })
	c = &call{outer: outer, keep: sync.OnceValue(stop), from: callOf(outer)}
	return context.WithValue(inner, callKey{}, c), c, func() {
		c.keep()
		c.ended.Store(true)
		cancel(nil)
	}
}

// beforeEvent returns the before_event callback. That callback saves the event in the current call,
// and then runs own, the application's callback, if it is not nil.
func beforeEvent(own fsm.Callback) fsm.Callback {
	return func(ctx context.Context, e *fsm.Event) {
		if c := callOf(ctx); c != nil {
			c.event.CompareAndSwap(nil, e) // later events are fired by callbacks
		}
		if own != nil {
			own(ctx, e)
		}
	}
}

// leaveState returns the leave_state callback, which is the last one that can cancel an event. It
// stores the transition unless own, the application's callback, has canceled it or made it
// asynchronous.
func (f *FSM) leaveState(own fsm.Callback) fsm.Callback {
	return func(ctx context.Context, e *fsm.Event) {
		if own != nil {
			own(ctx, e)
			if isSet(e, "canceled") || isSet(e, "async") {
				return
			}
		}
		if err := f.fire(ctx, e); err != nil {
			e.Cancel(err)
		}
	}
}

// isSet reads an unexported field of an event, because the library offers no other way to find out
// what a callback did. Register checks that the fields exist.
func isSet(e *fsm.Event, field string) bool {
	return reflect.ValueOf(e).Elem().FieldByName(field).Bool()
}

// fire stores a transition.
func (f *FSM) fire(ctx context.Context, e *fsm.Event) error {
	if err := f.saveTransition(ctx, e); err != nil {
		return fmt.Errorf("fire %s at %s %q: %w", e.Event, f.store.Kind(), f.id, err)
	}
	return nil
}

func (f *FSM) saveTransition(ctx context.Context, e *fsm.Event) error {
	if c := callOf(ctx); c != nil && !c.keep() {
		ctx = c.outer
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	metadata, err := f.metadata()
	if err != nil {
		return err
	}
	return f.save(ctx, e.Src, State{e.Dst, metadata}, Fired{e.Event, e.Dst, codec.AsStored(e.Args), metadata})
}
