// Package mirror keeps the newest snapshot of each machine outside of the database's file, for the day on which
// the file does not lead to the machine's state any more. [Mirror] is the interface, [Dir] and [Memory] are two of them. A
// program passes them to the database as savepoint.Options.Mirrors.
//
// # Operation
//
//   - Put the directory on another disk. Each snapshot costs two syncs there, and is not compressed.
//   - Mirrors are asked in their order, and only if nothing in the file leads to a machine's state. A snapshot counts
//     only if the records in the file lead from there to the newest state. So a mirror does not help if a record after
//     the newest snapshot is damaged, and it cannot prove a state that somebody has changed on purpose.
//   - The game is served from then on, and its next move, or Store.Recover, stores the state in the file.
//   - A machine without a snapshot since the mirror was added is not in it: Store.Snapshot stores one.
//   - No write waits for a mirror. While one fails, up to 64 MiB of snapshots wait in memory, and Health reports it.
//     Close waits as long as it takes snapshots, Purge for a second.
//   - Deleted and purged machines leave the mirrors. While one fails, the file remembers whom to remove, also after a
//     restart; with 1,000 such machines Purge is refused. A mirror that you take out of the options keeps what it has:
//     delete it.
package mirror

import "context"

// Mirror stores values by name. The database calls its methods in goroutines of their own and waits for no Put: a
// Mirror may be slow, fail or panic. One Put or Delete runs at a time, and up to 8 calls of Get beside it. The ctx of a Get ends after 5 seconds, that
// of the others after 30. A call has to end then, because the next value of the same Mirror waits for that.
//
// A name has the form kind/xx/id. It consists of at most 244 lowercase letters, digits, and the characters - _ % and /, in which
// uppercase letters appear only after a %. A value is a snapshot with its checksum, which the database checks
// when it needs the value: a Mirror need not.
type Mirror interface {
	// Put stores a value durably, and replaces the one that has the name. The value is lent until Put returns.
	Put(ctx context.Context, name string, value []byte) error
	// Get returns the value that has the name. If there is none, the error matches fs.ErrNotExist. The caller
	// owns the value.
	Get(ctx context.Context, name string) ([]byte, error)
	// Delete removes the value that has the name. That there is none is not an error.
	Delete(ctx context.Context, name string) error
}
