// Package workload generates the content that the benchmarks store: events of generated games,
// events of recorded games, and incompressible bytes.
package workload

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
)

// Payload holds the encoded bytes of one event, with the terms that an engine may
// index. They are what the typed API passes to its engine for that event.
type Payload struct {
	Bytes []byte
	Terms engine.Terms
}

// Load is the content of one run: a list of events for each machine. It is immutable, and
// safe for concurrent use.
type Load struct {
	Name     string
	machines int
	payloads [][]Payload
	average  float64
	typed    func() Typed
	rules    Rules
}

// Machines returns the number of machines.
func (l *Load) Machines() int { return l.machines }

// Average returns the mean length of an event in bytes, uncompressed.
func (l *Load) Average() float64 { return l.average }

// At returns the payload of a machine's record seq (1, 2, ...). At the end of the machine's list it
// wraps around, which is harmless because the bytes are opaque to an engine.
func (l *Load) At(machine int, seq uint64) Payload {
	list := l.payloads[machine%len(l.payloads)]
	return list[int((seq-1)%uint64(len(list)))]
}

// Typed returns the load for the typed API.
func (l *Load) Typed() Typed { return l.typed() }

// Rules returns the load for a handwritten server.
func (l *Load) Rules() Rules { return l.rules }

// Key returns the key of a machine.
func Key(machine int) string { return fmt.Sprintf("game/g-%05d", machine) }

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
	// View reads the state of a machine after seq without copying it. Load copies it, and Snapshot
	// stores a snapshot of it.
	View(ctx context.Context, machine int, seq uint64) error
	Load(ctx context.Context, machine int, seq uint64) error
	Snapshot(ctx context.Context, machine int, seq uint64) error
	// Rebuild reads what a recovery would read and rebuilds the machine from it.
	Rebuild(ctx context.Context, machine int, seq uint64) error
	// Count returns the number of events of all machines.
	Count(ctx context.Context) (int64, error)
}

// Ways lists the payload names that New accepts, in the order in which they are reported.
var Ways = []string{"games", "recorded", "random"}

// New builds a load with the given number of machines, each with at most the given number of
// events. The recorded games are read from the file at path.
func New(name string, machines, events int, path string) (*Load, error) {
	switch name {
	case "games":
		return games(machines, events)
	case "recorded":
		return recorded(machines, events, path)
	case "random":
		return random(machines, events)
	}
	return nil, fmt.Errorf("unknown payload %q: use one of %v", name, Ways)
}
