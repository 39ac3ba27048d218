package succession

import "context"

// File is what a DB needs from the engine of a file, in addition to its exported methods.
type File interface {
	// Prepare does part of Close's work while commits continue, mainly a checkpoint of the journal.
	// If leaving is set, a successor is waiting, so it also does what saves only milliseconds.
	Prepare(ctx context.Context, leaving bool) error
	// KeepSpace makes Close leave the journal and the file at their current sizes.
	KeepSpace()
	// RunningCheckpoint returns a function that waits for the checkpoint in progress, or nil if
	// there is none.
	RunningCheckpoint() (await func())
}

// Package bolt sets these variables, which keeps them out of its API.
var (
	// FileOf returns the File of an engine of package bolt, and nil for anything else.
	FileOf func(engine any) File
	// OpenReleased is a function of the same type as bolt.Open, for a file that a server has just
	// released. It opens the file like a large one, whatever its size.
	OpenReleased any
)
