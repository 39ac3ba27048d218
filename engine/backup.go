package engine

import (
	"context"
	"io"
	"time"
)

// A Backuper is an Engine that can back up its store while it is in use.
type Backuper interface {
	// Backup writes a point-in-time copy of the store to a file at path. The copy contains
	// everything that was committed before the call, and each later step either entirely or not at
	// all. Commits continue during the backup.
	//
	// The copy gets its final name only once it is complete, verified and durable. An existing file
	// at path is replaced only if it is a backup of the same store and has not been written to
	// since. If it contains records that the store lacks, or predates a salvage, it is kept under
	// another name. After an error, or if ctx is canceled, there is no copy and the file at path is
	// unchanged.
	Backup(ctx context.Context, path string, o BackupOptions) (BackupReport, error)
}

// BackupOptions configures a backup.
type BackupOptions struct {
	Rate int64 // maximum bytes copied per second; 0 = no limit
	// Temporary means that the copy will be read and then removed, so it is not made durable.
	Temporary bool
	// Stream, if not nil, allows the engine to write the copy to it instead of creating the file,
	// which saves the disk space. The report's Path is then empty. The bytes are checked only after
	// they were written, so discard them if Backup returns an error. A vacuum waits for the last
	// Write. An engine may ignore Stream.
	Stream io.Writer
}

// BackupReport is the result of [Backuper.Backup]: where the copy is, what it contains, and how
// long it took to make.
type BackupReport struct {
	Path     string
	Kept     string    // the new name of the backup that was at Path, if it was kept; otherwise ""
	Bytes    int64     // size of the file
	Pos      uint64    // position of the latest record in the backup
	Change   uint64    // the Number of the last Change in it; 0 if the engine has no Subscriber
	Machines int64     // number of machines, including deleted ones
	Time     time.Time // the point in time that the backup reflects
	// Damaged is the number of values that were already corrupt in the store. They are copied
	// unchanged.
	Damaged int64
	Took    time.Duration
	Paused  time.Duration // how long writers were blocked
}
