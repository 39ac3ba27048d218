package engine

import "context"

// A ChangeTracker is an Engine that can report which machines have been written to, by any process.
// A process that reads a store to which other processes write uses it to keep the index behind
// savepoint.Store.List up to date. Without a ChangeTracker, each List in such a process reads the
// heads of all machines of the kind.
type ChangeTracker interface {
	// Changes returns the machines whose key starts with prefix and that were written to after
	// the call that returned the mark since. Every write counts, including one that adds no
	// event or takes no position. An empty since returns only a first mark.
	Changes(ctx context.Context, prefix, since string) (Changes, error)
}

// Changes is the result of [ChangeTracker.Changes].
type Changes struct {
	// Machines contains the keys in ascending order, without duplicates. It may include machines
	// that have not changed, and may omit those that no longer exist.
	Machines []string

	// Unknown means that any machine may have changed; Machines is then empty. An engine sets it
	// if since is empty, if it has lost track, or if reading all heads would be cheaper.
	Unknown bool

	// Mark is the argument for the next call on the same engine. It is never empty.
	Mark string
}
