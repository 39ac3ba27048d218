package engine

import (
	"context"
	"io"
	"time"
)

// A Backuper is an Engine that can back up its database while it is in use.
type Backuper interface {
	// Backup writes a point-in-time copy of the database to a file at path. The copy contains
	// everything that was committed before the call. Commits continue during the backup, and the
	// copy contains each of those later steps either entirely or not at all.
	//
	// The copy is renamed to path only once it is complete, verified and durable. After an error,
	// or if ctx is canceled, there is no copy and the file at path is unchanged.
	//
	// If a file already exists at path, it must be an unmodified backup of the same database, or
	// Backup fails. The old backup is normally overwritten. It is renamed instead (see
	// BackupReport.Kept) if it contains records that the database lacks, or if it was made before
	// the database was salvaged.
	Backup(ctx context.Context, path string, o BackupOptions) (BackupReport, error)
}

// BackupOptions configures a backup.
type BackupOptions struct {
	Rate int64 // maximum bytes copied per second; 0 = no limit
	// Temporary means that the copy will be read and then removed, so it is not made durable.
	Temporary bool
	// Stream, if not nil, is a writer to which the engine may send the copy instead of creating a
	// file, which saves disk space. An engine may also ignore Stream. If the engine uses Stream,
	// BackupReport.Path is empty. The copy is verified only after it has been sent, so discard it
	// if Backup returns an error.
	//
	// A slow Stream delays any concurrent call to [Vacuumer.Vacuum], which waits until the last
	// call to Stream.Write has returned.
	Stream io.Writer
}

// BackupReport is the result of [Backuper.Backup]: where the copy is, what it contains, and how
// long it took to make.
type BackupReport struct {
	Path string
	// Kept is the new name of the older backup that was at Path, if Backup renamed that file
	// instead of overwriting it. Otherwise Kept is empty.
	Kept  string
	Bytes int64  // size of the file
	Pos   uint64 // position of the latest record in the backup
	// Change is the [Change.Number] of the last commit that the backup contains. It is 0 if the
	// engine has no [Subscriber], because commits are numbered only for a Subscriber.
	Change   uint64
	Machines int64     // number of machines, including deleted ones
	Time     time.Time // the point in time that the backup reflects
	// Damaged is the number of values that were already corrupt in the database. They are copied
	// unchanged.
	Damaged int64
	Took    time.Duration
	Paused  time.Duration // how long writers were blocked
}
