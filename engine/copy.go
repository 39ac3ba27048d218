package engine

import (
	"context"
	"time"
)

// CopyHolds contains statistics about holds, which let another program, such as cp, copy the
// engine's file while it is being written. Such a program reads the file over a period of time,
// during which the engine would normally reuse pages that the copy still needs. So when another
// program opens the file, the engine starts a hold: it does not reuse the pages that are in use at
// that time until the program closes the file. A hold is released early if, for example, it lasts
// too long, keeps too many bytes, or the disk is full.
//
// Only the bbolt engine on Linux has holds.
type CopyHolds struct {
	Now     int   // programs that have the file open and for which pages are preserved
	Bytes   int64 // approximate size of the pages that cannot be reused until they close it
	Begun   int64 // number of times that a program has opened the file
	GivenUp int64 // number of holds released early; such a copy is rejected when it is opened
}

// A CopyReport describes a copy that another program made of a file while it was being written.
type CopyReport struct {
	// Complete reports whether the copy contains everything that was acknowledged before copying
	// began. If it is false, acknowledged records may be missing. The copy cannot show whether any
	// are, because the journal has reused their space.
	Complete bool
	Pos      uint64    // position of the latest record in the copy
	Time     time.Time // time of that record; zero if there is none
	Machines int64     // number of machines, including deleted ones
	Replayed int64     // records that were only in the journal
	// Beyond is the number of groups of writes that are in the copy but were skipped, because
	// earlier groups are missing. They were written while the copy was being made. BeyondPos is the
	// position just before the latest of them.
	Beyond    int64
	BeyondPos uint64
}

// A Pauser is an Engine that can temporarily stop modifying its files.
type Pauser interface {
	// Pause flushes everything that was committed to the store's files, calls fn, and returns its
	// error. Nothing is written to the files while fn runs; commits wait. ctx can cancel the wait
	// before fn starts, but does not interrupt fn.
	Pause(ctx context.Context, fn func() error) error
}
