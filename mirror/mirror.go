// Package mirror keeps the latest snapshot of each machine outside the database file, in case the
// machine's state can no longer be rebuilt from the file. [Mirror] is the interface, and [Dir] and
// [Memory] implement it. Pass mirrors to the database as savepoint.Options.Mirrors.
//
// # Operation
//   - Put the directory of a [Dir] on a different disk than the database's. Each snapshot costs two
//     syncs there, and is not compressed.
//   - Mirrors are tried in order, and only if a machine's state cannot be rebuilt from the file
//     alone. A mirror's snapshot is used only if the file's later records can be replayed on it to
//     reach the latest state. So a mirror does not help if one of those records is corrupt. Nor can
//     a mirror prove that a state has not been tampered with.
//   - Once a mirror has supplied the snapshot, the game is available again. Its next move, or
//     Store.Recover, writes the state back to the file.
//   - A mirror receives the snapshots that the database stores, so the kind's SnapshotPolicy
//     determines how current the mirror is.
//   - A newly added mirror starts empty. It receives a machine at the machine's next snapshot,
//     which you can force with Store.Snapshot.
//   - Writes never wait for a mirror. While a mirror is failing, up to 64 MiB of snapshots are
//     queued in memory, and Health reports the failure. DB.Close waits for the queued snapshots as
//     long as the mirror keeps accepting them. Purge waits at most a second for the mirror to
//     remove the machine.
//   - Deleted and purged machines are removed from the mirrors. While a mirror is failing, the
//     pending removals are recorded in the file, so they survive a restart. Once 1,000 removals are
//     pending, Purge fails. If you remove a mirror from the options, its snapshots remain until you
//     delete them yourself.
package mirror

import "context"

// A Mirror stores values by name. The database calls its methods in separate goroutines, and writes
// to the database never wait for a Put, so a Mirror may be slow, fail or panic. At most one Put or
// Delete runs at a time, concurrently with up to 8 calls of Get. The ctx times out after 5 seconds
// for Get, and after 30 seconds for the other methods. A call must return when ctx is done, because
// a call that hangs holds up the values that are queued for the Mirror.
//
// A name has the form kind/xx/id, where xx is two hexadecimal digits that spread the names over
// subdirectories. A name has at most 244 characters, which are letters, digits, "-", "_", "%" and
// "/". Letters are lowercase, except in escapes such as %2F. A value is a snapshot with its
// checksum. The database verifies the checksum when it uses the value, so a Mirror need not.
type Mirror interface {
	// Put stores a value durably, replacing any value with that name. The slice is valid only until
	// Put returns.
	Put(ctx context.Context, name string, value []byte) error
	// Get returns the named value. If there is none, the error matches fs.ErrNotExist. The caller
	// owns the result.
	Get(ctx context.Context, name string) ([]byte, error)
	// Delete removes the named value. It is not an error if there is none.
	Delete(ctx context.Context, name string) error
}
