// Package projection is the interface between package project and the root package, which
// implements it.
package projection

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// A Source is the database as one projection sees it. R is savepoint.AnyRecord. Its methods are
// called from one goroutine.
type Source[R any] interface {
	// Lead waits until no other process runs the projection, and then calls fn. The context of fn
	// is canceled when the database closes, or with lease.ErrLost when another process may take
	// over.
	Lead(ctx context.Context, fn func(context.Context) error) error
	// Leading reports whether fn may still deliver records. Unlike the context, it is exact even
	// right after the process was suspended.
	Leading() bool
	// Enroll makes retention and Purge take the saved position into account from now on.
	Enroll(ctx context.Context) error
	// Announce calls report once for each restore or import that the enrolled projection has not
	// been told about. saved is its position. If report fails, Announce returns the error, and the
	// next call reports the same restore or import again.
	Announce(ctx context.Context, saved uint64, report func(error) error) error
	// Save stores the position. It returns lease.ErrLost instead of overwriting the position of a
	// process that has taken over.
	Save(ctx context.Context, pos uint64) error
	// Next reads and decodes about limit records after a position, and calls fn with them. If there
	// are none, it calls fn with an empty page and then waits for a write.
	Next(ctx context.Context, after uint64, limit int, fn func(Page[R]) error) error
	// Kinds returns the names of the registered kinds, each with whether it keeps events.
	Kinds() map[string]bool
	// Registered reports whether a kind is registered under a current or former name.
	Registered(kind string) bool
	// Closed reports whether Close has been called on the database.
	Closed() bool
	// Report updates what DB.Stats shows for the projection.
	Report(update func(*Status))
}

// A Page is a contiguous part of the feed.
type Page[R any] struct {
	Items []Item[R] // in ascending order of position
	UpTo  uint64    // the position at which the page ends
	More  bool      // the page is full, so more records may be waiting
}

// An Item is a record, or what is known of a record that cannot be delivered.
type Item[R any] struct {
	Record R
	State  State
	Err    error // set if State is Unreadable or Purged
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
)

// Status is the source of a projection's report.FeedStats.
type Status struct {
	report.FeedStats
	BusySince time.Time // when Lag began; zero if there is none
}
