package bridge

import (
	"context"
	"sync/atomic"
)

// A Subscription reports the next change of one machine.
type Subscription struct {
	Changed <-chan struct{} // closed soon after the next write to the machine, or when writing stops
	Closed  <-chan struct{} // closed with the database
	Ended   error           // why there will be no further write; nil while there may be one
	Stop    func()
}

// A Source reads one machine for its watchers. It is not safe for concurrent use.
type Source interface {
	// Read is like Store.Load, but does not fail because a queued write does.
	Read(ctx context.Context) (Latest, error)
	// Abandon gives up the replica that the last Read returned: it is never modified again.
	Abandon()
	// Close releases the Source.
	Close()
}

// Latest is the latest durable state of a machine.
type Latest struct {
	State   any    // a *savepoint.State
	Encoded []byte // for Decode; nil with Replica
	// Replica reports that the next Read modifies State. Otherwise State belongs to the caller.
	Replica bool
	Version Version
}

// A Version tells apart states that have the same position.
type Version struct {
	Digest      [16]byte // of the records; a redaction changes it although it adds no record
	Corrections int      // how often a replica was found to differ from the machine
}

// A Reader is a function of the application that must not modify the states that it reads.
type Reader struct {
	Func      any
	Calls     atomic.Uint32 // counts the first calls, all of which are checked
	Caught    atomic.Bool   // Func has modified a state
	NoReplica atomic.Bool   // Func must not be given a replica
}

// Views is what package view needs from a database: when a machine has changed, and whether a
// function has modified a state. The kind must be registered.
type Views interface {
	// Subscribe subscribes to a machine. A read that starts afterwards sees all earlier writes.
	Subscribe(kind, id string) Subscription
	// OpenSource returns a Source whose states will be passed to see.
	OpenSource(kind, id string, see *Reader) Source
	// Decode returns a new *savepoint.State, without its head.
	Decode(kind string, encoded []byte) (any, error)
	// MayWait returns ErrNested inside a callback, where waiting would keep a machine locked.
	MayWait() error
	// CheckReader runs call, which passes state, a *S, to r. If that modifies the state,
	// CheckReader sets r.Caught and reports the mutation in the log, Stats and Health.
	CheckReader(kind, id string, r *Reader, state any, call func())
}

// CheckDue reports whether the next call of r belongs to the sample that is checked. The root
// package sets it.
var CheckDue func(r *Reader) bool

// View returns the kind of a *view.View and a function that applies it. Package view sets it.
var View func(v any) (kind string, see See)

// See returns the part of a machine's encoded state that a viewer is allowed to see.
type See func(id string, encoded []byte, viewer string) (any, error)
