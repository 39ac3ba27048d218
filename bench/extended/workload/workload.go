// Package workload generates the events that the benchmarks store: those of generated games, and
// incompressible bytes.
package workload

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
)

// Load is the content of one run: a list of events for each machine. It is immutable, and
// safe for concurrent use.
type Load struct {
	Name     string
	machines int
	typed    func() Typed
	rules    Rules
}

// newLoad returns a load in which the machines play the lists in turn.
func newLoad[S any](name string, kind savepoint.Kind[S], lists [][]savepoint.Event[S], machines int, id naming) *Load {
	return &Load{
		Name:     name,
		machines: machines,
		typed:    func() Typed { return newTyped(kind, lists, machines, id) },
		rules:    newRules(newTyped(kind, lists, machines, id)),
	}
}

// Machines returns the number of machines.
func (l *Load) Machines() int { return l.machines }

// Typed returns the load for the typed API.
func (l *Load) Typed() Typed { return l.typed() }

// Rules returns the load for a handwritten server.
func (l *Load) Rules() Rules { return l.rules }

// Typed accesses the machines of a load through the typed API of a database. A machine that runs
// out of events continues under a new ID, so that each event is valid after the previous ones.
type Typed interface {
	// Register registers the kind.
	Register(db *savepoint.DB, policy savepoint.SnapshotPolicy, recorded bool) error
	// Go appends record seq of a machine without waiting.
	Go(ctx context.Context, machine int, seq uint64, opts ...savepoint.WriteOption) *savepoint.Ack
	// GoRef is like Go, but uses a Ref that is created on the machine's first call and then reused,
	// as a room's goroutine would. Calls for one machine must not be concurrent.
	GoRef(ctx context.Context, machine int, seq uint64) *savepoint.Ack
	// Append and AppendRef are like Go and GoRef, but wait until the record is durable.
	Append(ctx context.Context, machine int, seq uint64) error
	AppendRef(ctx context.Context, machine int, seq uint64) error
	// Count returns the number of events of all machines.
	Count(ctx context.Context) (int64, error)
}

// Ways lists the payload names that New accepts, in the order in which they are reported.
var Ways = []string{"games", "random"}

// New builds a load with the given number of machines, each with at most the given number of
// events.
func New(name string, machines, events int) (*Load, error) {
	switch name {
	case "games":
		return games(machines, events)
	case "random":
		return random(machines, events)
	}
	return nil, fmt.Errorf("unknown payload %q: use one of %v", name, Ways)
}
