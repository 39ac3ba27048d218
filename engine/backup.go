package engine

import (
	"context"
	"io"
	"time"
)

// Backuper is an Engine that can copy its store while it is used.
type Backuper interface {
	// Backup writes a copy of the store, as it is at one moment, to a file at path: everything
	// that was committed before the call, and each later step whole or not at all. Commits go on
	// meanwhile.
	//
	// The copy gets its name when it is complete, checked and durable. A file at path is replaced
	// only if it is a backup of the same store that nobody has written to since. One that contains
	// records that the store lacks, or that predates a salvage, is kept under another name. After
	// an error, or if ctx is canceled, there is no copy and the file at path is unchanged.
	Backup(ctx context.Context, path string, o BackupOptions) (BackupReport, error)
}

// BackupOptions say how a backup is made.
type BackupOptions struct {
	Rate int64 // how many bytes a second are copied at most, 0 = no limit
	// Temporary is a copy that is read and removed: it is not made durable.
	Temporary bool
	// Stream, if not nil, allows the engine to write the copy to it instead of creating the file,
	// which saves the disk space. The report's Path is then empty. The bytes are checked only after
	// they were written, so discard them if Backup returns an error. A vacuum waits for the last
	// Write. An engine may ignore Stream.
	Stream io.Writer
}

// BackupReport describes a backup.
type BackupReport struct {
	Path     string
	Kept     string    // the new name of the backup that was at Path, if it was kept; otherwise ""
	Bytes    int64     // length of the file
	Pos      uint64    // the position of the newest record in it
	Change   uint64    // the Number of the last Change in it; 0 if the engine has no Subscriber
	Machines int64     // that it has, deleted ones included
	Time     time.Time // the moment that it shows
	// Damaged is the number of values that were damaged before: the copy has them as they are.
	Damaged int64
	Took    time.Duration
	Paused  time.Duration // for which writers had to wait
}
