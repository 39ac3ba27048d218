package stateless

import (
	"context"
	"errors"
	"fmt"

	"github.com/qmuntal/stateless"

	"github.com/liap-tui/savepoint"
)

// State is the stored state of a machine.
type State struct {
	State string // the name of the state; see Register
}

// Fired is the event that records a transition. It is registered as "fired".
type Fired struct {
	Trigger string // the trigger that caused the transition, formatted with fmt.Sprint
	To      string // the new state; the previous state is in the record's Meta.From
	// Args are the arguments of Fire. Their Go types are not preserved: when the record is read
	// back, an int becomes an int64, and a struct becomes a map of its fields.
	Args []any
}

// Apply implements [savepoint.Event]. It sets the state to f.To.
func (f Fired) Apply(s *State, _ savepoint.Meta) error {
	s.State = f.To
	return nil
}

// Label returns the trigger. Package analysis counts transitions by this label.
func (f Fired) Label() string { return f.Trigger }

// A Store reads and writes the machines of one kind. Use Events, At, Query and the other methods of
// the embedded savepoint.Store to read their history. A Store is safe for concurrent use.
type Store struct {
	*savepoint.Store[State]
	initial string
	names   names
}

// Register registers a kind, like savepoint.Register, whose machines start in the given initial
// state. The kind's Events, New and Phase fields must be nil, because Register sets them.
//
// All states of a machine must have the same type as initial. They are stored by name, so you can
// add and reorder constants. The type must be a string type, a type with MarshalText and
// UnmarshalText methods, or an integer type with a String method (such as stringer generates) and
// constants from 0 to 65535. Other types are rejected.
func Register(db *savepoint.DB, k savepoint.Kind[State], initial stateless.State) (*Store, error) {
	if k.Events != nil || k.New != nil || k.Phase != nil {
		return nil, fmt.Errorf("register kind %q: Events, New and Phase are set by this package: leave them empty", k.Name)
	}
	names, err := namesOf(initial)
	if err != nil {
		return nil, fmt.Errorf("register kind %q: %w", k.Name, err)
	}
	first, err := names.name(initial)
	if err != nil {
		return nil, fmt.Errorf("register kind %q: %w", k.Name, err)
	}
	k.Events = savepoint.Events[State]{"fired": Fired{}}
	k.New = func() State { return State{first} }
	k.Phase = func(s *State) string { return s.State }
	store, err := savepoint.Register(db, k)
	if err != nil {
		return nil, err
	}
	return &Store{store, first, names}, nil
}

// load returns the name of a machine's durable state.
func (s *Store) load(ctx context.Context, id string) (string, error) {
	name := s.initial
	err := s.View(ctx, id, func(st *savepoint.State[State]) error {
		name = st.Value.State
		return nil
	})
	if errors.Is(err, savepoint.ErrNotFound) {
		return s.initial, nil
	}
	return name, err
}

// save stores a transition. It fails if the machine is not in the state from, or if ctx is already
// done. It ignores a later cancellation, which would leave it unclear whether the transition
// happened.
func (s *Store) save(ctx context.Context, id, from string, f Fired) error {
	if ctx.Err() != nil {
		return fmt.Errorf("fire %s at %s %q: %w", f.Trigger, s.Kind(), id, context.Cause(ctx))
	}
	_, err := s.Update(context.WithoutCancel(ctx), id, func(m *savepoint.Machine[State]) error {
		if have := m.State().State; have != from {
			return fmt.Errorf("%w: a concurrent write moved the machine from state %s to %s; fire the trigger again if it still applies",
				savepoint.ErrConflict, from, have)
		}
		return m.Append(f)
	})
	if err != nil {
		return fmt.Errorf("fire %s at %s %q: %w", f.Trigger, s.Kind(), id, err)
	}
	return nil
}
