package looplab

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/looplab/fsm"
)

// FSM is a fsm.FSM whose state is stored in savepoint. Use it like a fsm.FSM, but call the Event
// and Transition methods of this type, not the embedded fsm.FSM's methods. Avoid SetState: it
// changes the state in memory only, so the next event is rejected because the stored state differs.
//
// An FSM is safe for concurrent use. Two FSMs with the same ID do not see each other's transitions.
// If one FSM has changed the stored state or metadata, an event on the other that would store
// something fails with an error that matches savepoint.ErrConflict.
type FSM struct {
	*fsm.FSM
	store *Store
	id    string
	turn  turn

	mu      sync.Mutex      // guards the fields below, and is held during a write
	keys    map[string]bool // the metadata keys to store
	stored  State           // the latest state that this FSM has read or stored
	pending *pending
}

// pending is an asynchronous transition that Transition will complete.
type pending struct {
	event *fsm.Event
	ctx   context.Context // done when the transition is canceled
}

// FSM returns the machine with the given ID in its stored state, or in the initial state if nothing
// is stored. The events and callbacks are the same as for fsm.NewFSM.
//
// Metadata under the given keys is also stored and restored; other metadata is not. The values must
// be of type string, bool, int64 or float64. If a callback sets a value before the state has
// changed, the value is stored with the transition. A value that a callback sets later is stored
// before Event returns. Calling SetMetadata outside an event stores nothing until the next Event.
//
// FSM returns the same errors as savepoint.Store.View, except that it is not an error if the
// machine does not exist.
func (s *Store) FSM(ctx context.Context, id string, events fsm.Events, callbacks fsm.Callbacks, metadata ...string) (*FSM, error) {
	now, err := s.load(ctx, id)
	if err != nil {
		return nil, err
	}
	f := &FSM{store: s, id: id, turn: newTurn(), keys: map[string]bool{}, stored: now}
	own := fsm.Callbacks{}
	maps.Copy(own, callbacks)
	own["before_event"] = beforeEvent(callbacks["before_event"])
	own["leave_state"] = f.leaveState(callbacks["leave_state"])
	f.FSM = fsm.NewFSM(now.State, events, own)
	for _, key := range metadata {
		f.keys[key] = true
	}
	for key, value := range now.Metadata {
		f.keys[key] = true
		f.SetMetadata(key, value)
	}
	return f, nil
}

// Event fires an event, like the Event method of fsm.FSM. It stores the transition before the state
// changes and before the enter_ and after_ callbacks run. When Event returns nil, the transition
// and the metadata are durable.
//
// If the write fails, the event is canceled: the state is unchanged, and Event returns a
// fsm.CanceledError that matches the write's error. The transition is not stored, with one
// exception: after savepoint.ErrInDoubt, which means that the disk failed, it may or may not be
// stored.
//
// The event is also canceled if ctx is done before the transition is stored. Once the transition is
// stored, canceling ctx has no effect. The callbacks receive a separate context, which has no
// Deadline. Until the transition is stored, that context is canceled when ctx is. Afterwards, it
// stays active until Event returns.
//
// Concurrent calls run one at a time. A callback may itself call Event, and that nested call runs
// without waiting for the outer call. If a callback starts a goroutine that calls Event on the same
// FSM, and waits for that goroutine, the goroutine must use the callback's context. Otherwise the
// two deadlock.
func (f *FSM) Event(ctx context.Context, event string, args ...any) error {
	endTurn, err := f.turn.begin(ctx)
	if err != nil {
		return fmt.Errorf("fire %s at %s %q: wait for earlier events on this machine to finish: %w", event, f.store.Kind(), f.id, err)
	}
	defer endTurn()
	ctx, c, end := begin(ctx)
	defer end()
	err = run(func() error { return f.FSM.Event(ctx, event, args...) })
	e := c.event.Load()
	if e == nil || isSet(e, "canceled") {
		return err // nothing has happened
	}
	if async, ok := err.(fsm.AsyncError); ok && isSet(e, "async") {
		f.mu.Lock()
		f.pending = &pending{e, context.WithValue(async.Ctx, callKey{}, nil)}
		f.mu.Unlock()
		return err
	}
	return f.note(ctx, err)
}

// Transition completes an asynchronous transition that Event started. It stores the transition and
// then runs the callbacks. If the write fails, the state is unchanged and Transition may be called
// again.
func (f *FSM) Transition() error {
	endTurn, err := f.turn.begin(context.Background())
	if err != nil {
		return err
	}
	defer endTurn()
	f.mu.Lock()
	p := f.pending
	f.mu.Unlock()
	if p == nil {
		if next := f.AvailableTransitions(); len(next) > 0 && f.Cannot(next[0]) {
			return fmt.Errorf("complete a transition of %s %q: a callback started the transition through Event.FSM, the underlying fsm.FSM, which stores nothing: fire events through this package's FSM instead", f.store.Kind(), f.id)
		}
		return f.FSM.Transition()
	}
	if p.ctx.Err() == nil {
		if err := f.fire(p.ctx, p.event); err != nil {
			return err
		}
	}
	f.mu.Lock()
	f.pending = nil
	f.mu.Unlock()
	return f.note(p.ctx, run(f.FSM.Transition))
}
