package engine

import "context"

// A ChangeTracker is an Engine that can report which machines have been written to, by any process.
//
// It is useful when several processes write to one database. savepoint uses it to update the index
// of machines on which savepoint.Store.List relies. If the engine of such a database is not a
// ChangeTracker, each call to List must read the heads of all machines of the kind.
type ChangeTracker interface {
	// Changes returns the machines that have been written to since an earlier call, limited to
	// those whose key starts with prefix. The parameter since is the Mark from the result of that
	// earlier call. For the first call, pass "" instead; the result then contains a Mark but no
	// machines. Every write counts as a change, even one that adds no event or uses no position.
	Changes(ctx context.Context, prefix, since string) (Changes, error)
}

// Changes is the result of [ChangeTracker.Changes].
type Changes struct {
	// Machines contains the keys of the changed machines, in ascending order and without
	// duplicates. It may also include machines that have not changed, and may omit machines that no
	// longer exist.
	Machines []string

	// Unknown means that any machine may have changed, so the caller must read all heads. Machines
	// is then empty. An engine sets Unknown if the since argument was empty, if the engine can no
	// longer tell what has changed, or if reading all heads would be cheaper.
	Unknown bool

	// Mark identifies the point up to which changes have been reported. Pass it as the since
	// argument of the next call to Changes on the same engine. It is never empty.
	Mark string
}
