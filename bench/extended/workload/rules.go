package workload

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint"
)

// Rules gives a server that does not use savepoint the same games as the typed API. A state is a
// pointer that New returned.
type Rules interface {
	// New returns the state of a new game.
	New() any
	// Check validates an event against the state, and Apply changes the state.
	Check(state, event any) error
	Apply(state, event any) error
	// Finished reports whether the state is in a final phase.
	Finished(state any) bool
	// Name returns the name under which an event is stored.
	Name(event any) string
	// Type returns the type of the events with the given name, or nil if there is none.
	Type(name string) reflect.Type
	// Event returns record seq of a machine. first reports whether it starts a new game: as with
	// [Typed], a machine that runs out of events continues under another ID.
	Event(machine int, seq uint64) (event any, first bool)
	// ID returns the ID of the game that contains record seq of a machine.
	ID(machine int, seq uint64) string
}

// rules implements Rules for the state type S.
type rules[S any] struct {
	games *typed[S]
	names map[reflect.Type]string
}

func newRules[S any](games *typed[S]) *rules[S] {
	r := &rules[S]{games, map[reflect.Type]string{}}
	for name, event := range games.kind.Events {
		r.names[reflect.TypeOf(event)] = name
	}
	return r
}

func (r *rules[S]) New() any {
	if r.games.kind.New == nil {
		return new(S)
	}
	return new(r.games.kind.New())
}

func (r *rules[S]) Check(state, event any) error {
	if c, ok := event.(savepoint.Checker[S]); ok {
		return c.Check(state.(*S), meta{})
	}
	return nil
}

func (r *rules[S]) Apply(state, event any) error {
	return event.(savepoint.Event[S]).Apply(state.(*S), meta{})
}

func (r *rules[S]) Finished(state any) bool {
	kind := &r.games.kind
	return len(kind.Final) > 0 && slices.Contains(kind.Final, kind.Phase(state.(*S)))
}

func (r *rules[S]) Name(event any) string { return r.names[reflect.TypeOf(event)] }

func (r *rules[S]) Type(name string) reflect.Type { return reflect.TypeOf(r.games.kind.Events[name]) }

func (r *rules[S]) Event(machine int, seq uint64) (event any, first bool) {
	list := r.games.lists[machine%len(r.games.lists)]
	at := (seq - 1) % uint64(len(list))
	return list[at], at == 0
}

func (r *rules[S]) ID(machine int, seq uint64) string {
	id, _ := r.games.place(machine, seq)
	return id
}
