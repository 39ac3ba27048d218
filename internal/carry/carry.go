// Package carry puts what another database has of a machine into a database as it is: the import of the command line. The root package sets the
// functions.
package carry

import (
	"context"

	"github.com/liap-tui/savepoint/internal/record"
)

// Record is one record of a machine with all that is stored with it, or a snapshot.
type Record struct {
	// After is the latest record that the machine must have, 0 if it must not exist. The record becomes number Seq. Those in between
	// are missing: then the record holds a whole state, or AfterGap is set.
	After, Seq uint64
	// Envelope is stored but for From, To, State and Salt, which follow from the state. A From or To that is another one refuses the record. Payload may be in another encoding than that of the kind. Version 0 is
	// that of the kind. Seed is set to what Apply has drawn from, if it was nil.
	record.Envelope
	// Unsummed means that KeySum is not known: it becomes that of an Append.
	Unsummed bool
	// First is the encoded state before record 1, nil for what New returns.
	First []byte
	// Snapshot is not nil where no record is meant. The snapshot at After becomes it, if Seq is After; its State is nil for that of the machine.
	// Otherwise the log of the machine begins with it, at Seq.
	Snapshot *record.Snapshot
	// Initial is the snapshot from before record 1, if the machine still has it although its log
	// begins later, with Snapshot. Only its Version, Phase and State are set.
	Initial *record.Snapshot
	// History means that a savepoint database has accepted the record before. Check is not called
	// for it, and it may be of a version of the kind that the program cannot read.
	History bool
	// AfterGap means that earlier records are missing, so that the state before this one is not
	// known. An event is stored without being applied, and a Snapshot supplies the state again.
	AfterGap bool
	// Prunable means that a Snapshot at which the log begins is not pinned, because the kind is
	// usually under SnapshotOnly.
	Prunable bool
	// Unknown is not nil while the program cannot compute the machine's state, and says why. The
	// caller passes the value that Put left in the machine's previous Record, and Put updates it.
	Unknown error
}

// The functions take a *savepoint.DB, and the name of a registered kind.
var (
	// Put adds a record to a machine, and returns an error if it is refused. The result is a *savepoint.Ack.
	Put func(ctx context.Context, db any, kind, id string, r *Record) (any, error)
	// Stage makes any number of writes atomic. It copies the file of db, opens the copy with options,
	// a *savepoint.Options, and calls fn with it. If fn reports a change and no error, the copy
	// replaces the file and db is closed. After an error or a crash the file is as it was; after an
	// error, a file that db has just created and that is still empty is removed.
	Stage func(ctx context.Context, db, options any, fn func(staged any) (changed bool, err error)) error
	// Records calls fn with the records of a machine from a number on, until it returns false. Those that cannot be read are left out. The payload is lent.
	Records func(ctx context.Context, db any, kind, id string, from uint64, fn func(seq uint64, e *record.Envelope) bool) error
)
