package stateless

import (
	"context"
	"fmt"

	"github.com/qmuntal/stateless"

	"github.com/liap-tui/savepoint"
)

// Machine is a stateless.StateMachine whose state is stored in savepoint. Configure and use it like
// a StateMachine, but call the Configure, Fire and FireCtx methods of this type. A trigger fired
// directly on the embedded StateMachine is rejected.
//
// Once configured, a Machine is safe for concurrent use. Machines with the same ID share one stored
// state: if two of them fire concurrently, the later one gets an error that matches
// savepoint.ErrConflict. A trigger that the state or a guard does not permit fails with a
// savepoint.RefusedError, unless you set your own handler with OnUnhandledTrigger.
type Machine struct {
	*stateless.StateMachine
	store      *Store
	id         string
	turns      *turns
	immediate  bool
	configured map[stateless.State]bool
}

// Machine returns an unconfigured Machine for the given ID. It is in its stored state, or in the
// initial state if nothing is stored. Nothing is read until the machine is used. It handles
// triggers one at a time, as with stateless.FiringQueued.
func (s *Store) Machine(id string) *Machine { return s.MachineWithMode(id, stateless.FiringQueued) }

// MachineWithMode is like Machine, but lets you choose when a trigger that is fired from inside an
// action is handled. With stateless.FiringQueued, the trigger is handled after the current
// transition. With stateless.FiringImmediate, it is handled at once, while the action is running.
func (s *Store) MachineWithMode(id string, mode stateless.FiringMode) *Machine {
	m := &Machine{
		store:      s,
		id:         id,
		turns:      newTurns(),
		immediate:  mode == stateless.FiringImmediate,
		configured: map[stateless.State]bool{},
	}
	// Triggers are queued in turns. The library's own queue would return nil from a Fire whose
	// trigger another goroutine has yet to handle.
	m.StateMachine = stateless.NewStateMachineWithExternalStorageAndArgs(m.load, m.save, stateless.FiringImmediate)
	m.OnUnhandledTrigger(func(ctx context.Context, state stateless.State, trigger stateless.Trigger, unmetGuards []string) error {
		why := stateless.DefaultUnhandledTriggerAction(ctx, state, trigger, unmetGuards)
		return notPermitted{&savepoint.RefusedError{Kind: s.Kind(), ID: id, Event: fmt.Sprint(trigger), Why: why}}
	})
	m.OnTransitioning(func(ctx context.Context, t stateless.Transition) {
		if f := firingOf(ctx); f != nil && f.machine == m {
			f.trigger, f.due = t.Trigger, true
		}
	})
	return m
}

// notPermitted is the error for a rejected trigger. It keeps the library's error message.
type notPermitted struct{ refusal *savepoint.RefusedError }

func (e notPermitted) Error() string { return e.refusal.Why.Error() }

func (e notPermitted) Unwrap() error { return e.refusal }

// Configure starts the configuration of a state, like the Configure method of StateMachine.
func (m *Machine) Configure(state stateless.State) *stateless.StateConfiguration {
	c := m.StateMachine.Configure(state)
	if !m.configured[state] {
		m.configured[state] = true
		c.OnEntry(storeTransition)
	}
	return c
}

// load returns the machine's stored state. It is the accessor function that the StateMachine calls
// to get its current state.
func (m *Machine) load(ctx context.Context) (stateless.State, []any, error) {
	name, err := m.store.load(ctx, m.id)
	if err != nil {
		return nil, nil, err
	}
	state, err := m.store.names.state(name)
	if err != nil {
		return nil, nil, fmt.Errorf("load %s %q: %w", m.store.Kind(), m.id, err)
	}
	if f := firingOf(ctx); f != nil && f.machine == m && !f.begun {
		f.from, f.begun = name, true
	}
	return state, nil, nil
}

// save stores the transition into the state to. It is the mutator function that the StateMachine
// calls to change its state.
func (m *Machine) save(ctx context.Context, to stateless.State, args ...any) error {
	f := firingOf(ctx)
	if f == nil || f.machine != m {
		return fmt.Errorf("fire at %s %q: the trigger was fired through the Machine's embedded StateMachine: call Fire or FireCtx of the Machine itself",
			m.store.Kind(), m.id)
	}
	return f.store(ctx, to, args)
}
