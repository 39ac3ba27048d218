package stateless

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/qmuntal/stateless"
)

// A firing represents a trigger that is being handled. It is stored in the context of every
// function that the StateMachine calls for that trigger.
//
// A transition must be stored before its entry actions run. The StateMachine calls its mutator,
// Machine.save, before the entry actions only if the trigger changes the state. For a reentry, and
// for the initial transition into a substate, it calls the mutator after them. Every configured
// state therefore has storeTransition as its first entry action. The transition is stored by
// Machine.save or storeTransition, whichever runs first.
type firing struct {
	machine *Machine
	trigger stateless.Trigger
	from    string  // name of the state that was loaded or last stored
	begun   bool    // from is set
	due     bool    // a transition has started and is not stored yet
	outer   *firing // the firing whose action fired this trigger, or nil
	ended   atomic.Bool
}

type firingKey struct{}

// firingOf returns the firing that a context belongs to, or nil.
func firingOf(ctx context.Context) *firing {
	f, _ := ctx.Value(firingKey{}).(*firing)
	return f
}

// running reports whether this trigger, or a trigger whose action fired it, is still being handled.
func (f *firing) running() bool {
	return f != nil && (!f.ended.Load() || f.outer.running())
}

// storeTransition stores the current transition, unless it is already stored. It is the first entry
// action of each state, and its name appears in the output of StateMachine.ToGraph.
func storeTransition(ctx context.Context, args ...any) error {
	if f := firingOf(ctx); f != nil && f.due {
		return f.store(ctx, stateless.GetTransition(ctx).Destination, args)
	}
	return nil
}

// store stores the transition into a state, unless it is already stored.
func (f *firing) store(ctx context.Context, to stateless.State, args []any) error {
	if !f.due {
		return nil
	}
	m := f.machine
	name, err := m.store.names.name(to)
	if err != nil {
		return fmt.Errorf("fire %v at %s %q: %w", f.trigger, m.store.Kind(), m.id, err)
	}
	if err := m.store.save(ctx, m.id, f.from, Fired{Trigger: fmt.Sprint(f.trigger), To: name, Args: codec.AsStored(args)}); err != nil {
		return err
	}
	f.from, f.due = name, false
	return nil
}
