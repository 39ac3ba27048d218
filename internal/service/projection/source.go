// Package projection keeps track of the projections of a database: which exist, which process runs
// each, and what they have not read yet.
//
// A [Registry] stores that in notes, so that retention waits for unread records, and so that a
// projection learns of a purge, a restore or an import. Package project runs a projection against a
// [Source], which package feed builds from a Registry and its feed.
package projection

import (
	"context"
	"reflect"
)

// A Source is the database as one projection sees it. R is savepoint.AnyRecord. Its methods are
// called from one goroutine.
type Source[R any] interface {
	// Attend makes a rollback wait for the projection, until leave is called.
	Attend() (leave func())
	// Overtime is called when the projection's ctx is done. During a rollback it calls fn, which
	// should continue to deliver records until its own context is done or the database closes.
	Overtime(ctx context.Context, fn func(context.Context))
	// Lead waits until no other process runs the projection, and then calls fn. The context passed
	// to fn is canceled when the database closes. It is also canceled, with the cause
	// ErrLeaseLost, once another process may take the projection over.
	Lead(ctx context.Context, fn func(context.Context) error) error
	// Leading reports whether this process still has the right to run the projection. Unlike the
	// context that Lead provides, Leading is up to date even right after the process was suspended.
	Leading() bool
	// Shared reports whether other processes may be waiting to run the projection.
	Shared() bool
	// Enroll registers the projection with the database. From then on, retention and Purge take
	// into account which records the projection has not read yet.
	Enroll(ctx context.Context) error
	// Reads tells the database which kinds the projection reads, until the call of Lead ends. If
	// kinds is empty, it reads them all. The kinds must be registered.
	Reads(kinds []string)
	// Announce calls report once for each restore or import of the database that the projection has
	// not been told about. Call Enroll first. saved is the projection's saved position. If report
	// fails, Announce returns the error, and the next call reports the same restore or import
	// again.
	Announce(ctx context.Context, saved uint64, report func(error) error) error
	// Save stores the position up to which the projection has processed the feed. If another
	// process has taken the projection over, Save stores nothing and returns ErrLeaseLost.
	Save(ctx context.Context, pos uint64) error
	// SaveLater notes that the projection has processed the feed up to pos. The database then tries
	// to save that position before it closes or removes records, and the caller must still call Save
	// soon. If SaveLater returns false, the caller must call Save now.
	SaveLater(pos uint64) bool
	// Next reads and decodes about limit records after a position, and calls fn with them. If there
	// are none, it calls fn with an empty page and then waits for a write.
	Next(ctx context.Context, after uint64, limit int, fn func(Page[R]) error) error
	// Kinds returns the registered kinds by name.
	Kinds() map[string]Kind
	// Registered reports whether a kind is registered under a current or former name.
	Registered(kind string) bool
	// Closed reports whether Close has been called on the database.
	Closed() bool
	// Report calls update to modify the projection's Status, which DB.Stats shows.
	Report(update func(*Status))
}

// A Kind is what a projection knows about a registered kind.
type Kind struct {
	KeepsEvents bool
	State       reflect.Type
}

// A Page is a contiguous part of the feed.
type Page[R any] struct {
	Items []Item[R] // in ascending order of position
	UpTo  uint64    // the position at which the page ends
	More  bool      // the page is full, so more records may be waiting
}

// An Item is one record of the feed. If the record cannot be delivered, State gives the reason, and
// Record holds only what is still known about it.
type Item[R any] struct {
	Record R
	State  State
	Err    error // set if State is Unreadable, Purged or RolledBack
}

// State tells whether the record of an Item can be delivered.
type State uint8

// The states of an Item.
const (
	Decoded      State = iota
	Unregistered       // its kind is not registered; the event is the stored document
	Unreadable         // it is corrupt, or its kind cannot decode or migrate it
	Compacted          // it was removed by Compact, retention or archiving
	Purged             // it was the last record of a purged machine
	RolledBack         // a newer version wrote it, and that version has since been rolled back
)
