package engine

import "time"

// A Server is an Engine whose database is on a database server.
//
// Such a database can begin an era, or lose its latest writes, while the engine is open, as in a
// failover. Once the engine finds that the database lacks a write that it has seen, its reads, its
// writes and [Listener.Listen] return an error that matches both ErrLost and ErrStopped.
type Server interface {
	// Witnessed returns the timeline that the engine has seen, without querying the database. It
	// has the era of every record that the engine has returned, even if the database has since lost
	// the record. [Engine.History] brings it up to date. The caller must not modify History.Eras.
	Witnessed() History

	// Timeout returns how long a call waits for an unreachable database before it fails with
	// ErrUnavailable, or 0 for no limit. The result never changes. savepoint applies the same limit
	// to calls that wait for [Owner.Held] or behind other calls. With other engines, those calls
	// wait until their context is done.
	Timeout() time.Duration
}
