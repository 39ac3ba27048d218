package backup

import (
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// This file handles backups of a database that has been salvaged. A salvaged file keeps the
// database's ID and positions, but may have lost any of its records. Comparing positions therefore
// does not reveal which records exist only in the generations from before the salvage.

// positionJump is the number of positions that a file skips if it has lost its counters, as in a
// salvage without meta pages. The file continues that far beyond the highest position that it
// finds, so that no position is used twice.
const positionJump = layout.CounterSlack

// recordsAfter returns the number of records after position pos in the timeline that ends with the
// generation end. Skipped positions (see positionJump) do not count.
func (f *finder) recordsAfter(end *continuous.Generation, pos uint64) (n uint64) {
	last := end.LastPos()
	advance := func(to uint64) {
		if to <= pos {
			return
		}
		// If the latest records were lost, the jump started below pos, and span is a little less
		// than positionJump. So round span to the nearest multiple of positionJump.
		span := to - pos
		skipped := (span + positionJump/2) / positionJump * positionJump
		n += span - min(span, skipped)
		pos = to
	}
	for _, e := range f.ErasOf(end) {
		advance(min(e.After, last))
	}
	advance(last)
	return n
}

// salvagedEnds returns the generations that were the last of their timeline at the time of a
// salvage. It covers every salvage that the backup shows.
func (f *finder) salvagedEnds() (ends []*continuous.Generation) {
	var before *continuous.Generation
	for i, g := range f.All {
		if before != nil && f.SalvagedSince(before, g) {
			ends = append(ends, f.EndsOf(f.All[:i])...)
		}
		if f.Starts[g] != nil {
			before = g
		}
	}
	return ends
}
