package succession

import "context"

// File provides the operations of the bbolt engine that a DB needs for a quick handover, and that
// the engine does not export.
type File interface {
	// Prepare does part of Close's work in advance, while commits continue. That work is mainly a
	// checkpoint of the journal. leaving means that another process is waiting for the file, so
	// that every millisecond of Close counts. Prepare then checkpoints even a small journal, and
	// releases the file's mapped pages.
	Prepare(ctx context.Context, leaving bool) error
	// KeepSpace makes Close leave the journal and the file at their current sizes.
	KeepSpace()
	// RunningCheckpoint returns a function that waits for the checkpoint in progress, or nil if
	// there is none.
	RunningCheckpoint() (await func())
}

// Package bolt sets these variables, so that it does not have to export the functions.
var (
	// FileOf returns the File of an engine of package bolt, and nil for anything else.
	FileOf func(engine any) File
	// OpenReleased is a function of the same type as bolt.Open, for a file that another server has
	// just closed. To start quickly, it always defers the checks of the file's pages. bolt.Open
	// defers them only for large files.
	OpenReleased any
)
