package engine

import (
	"time"
)

// CopyHolds contains statistics about holds. A hold lets another program, such as cp, make a
// consistent copy of the engine's file while the engine writes to it.
//
// Copying takes time, during which the engine would normally overwrite pages that the copy still
// needs. So when another program opens the file, the engine starts a hold: it preserves the pages
// that are in use at that time, until the program closes the file. The engine ends a hold early if,
// for example, the hold lasts too long, it preserves too many bytes, or the disk is full.
//
// Only the bbolt engine on Linux has holds.
type CopyHolds struct {
	// Now is the number of other programs that have the file open and for which the engine is
	// preserving pages.
	Now int
	// Bytes is the approximate size of the pages that the engine cannot reuse until the other
	// programs close the file.
	Bytes int64
	// Begun is the number of times that another program has opened the file.
	Begun int64
	// GivenUp is the number of holds that the engine ended before the other program had closed the
	// file. The copy that such a program made may be inconsistent, in which case opening the copy
	// fails.
	GivenUp int64
}

// A CopyReport describes a copy that another program made of a file while it was being written.
type CopyReport struct {
	// Complete reports whether the copy is known to contain every write that was acknowledged
	// before copying began. If Complete is false, the engine cannot tell whether any of those
	// writes are missing, because the part of the journal that would contain them was overwritten
	// before it was copied.
	Complete bool
	Pos      uint64    // position of the latest record in the copy
	Time     time.Time // time of that record; zero if there is none
	Machines int64     // number of machines, including deleted ones
	Replayed int64     // number of records that were recovered from the copy's journal
	// Beyond is the number of groups (batches of writes) that were found in the copy's journal but
	// not replayed, because an earlier group is missing from the copy. These groups were committed
	// while the copy was being made.
	//
	// BeyondPos shows how far the original database had advanced. It is the highest position that
	// had been assigned when the last of these groups began.
	Beyond    int64
	BeyondPos uint64
}
