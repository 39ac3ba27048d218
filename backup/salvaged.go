package backup

import (
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// This file handles backups of a database that has been salvaged. A salvaged file keeps the
// database's ID and positions, but may have lost any of its records. Comparing positions therefore
// does not reveal which records exist only in the generations from before the salvage.

// positionJump is the number of positions that a file skips if it has lost its counters, as in a
// salvage without meta pages. The file continues that far beyond the highest position that it
// finds, so that no position is used twice. positionJump equals counterSlack in package bolt.
const positionJump = 1 << 40

// recordsAfter returns the number of records after position pos in the history that ends with the
// generation end. Skipped positions (see positionJump) do not count.
func (f *finder) recordsAfter(end *generation, pos uint64) (n uint64) {
	last := end.pos()
	advance := func(to uint64) {
		if to <= pos {
			return
		}
		// If the latest records were lost, the jump started below pos, and span is a little less
		// than positionJump. So round span to the nearest multiple of positionJump.
		span := to - pos
		skipped := (span + positionJump/2) / positionJump * positionJump
		n, pos = n+span-min(span, skipped), to
	}
	for _, e := range f.erasOf(end) {
		advance(min(e.After, last))
	}
	advance(last)
	return n
}

// salvagedSince reports whether the database file was salvaged between the generations older and g.
func (f *finder) salvagedSince(older, g *generation) bool {
	s, t := f.starts[older], f.starts[g]
	switch {
	case s == nil || t == nil || s.Store != t.Store:
		return false
	case s.Made.IsZero():
		return t.Made.After(s.Time)
	}
	return t.Made.After(s.Made)
}

// salvagedEnds returns the generations that were the last of their history at the time of a
// salvage. It covers every salvage that the backup shows.
func (f *finder) salvagedEnds() (ends []*generation) {
	var before *generation
	for i, g := range f.all {
		if before != nil && f.salvagedSince(before, g) {
			ends = append(ends, f.endsOf(f.all[:i])...)
		}
		if f.starts[g] != nil {
			before = g
		}
	}
	return ends
}

// lostEras reconstructs the earlier eras of generation g if a salvage has lost the file's list of
// eras. eras is the list that g has now. The earlier eras are taken from the last generation before
// the salvage, on the assumption that the file that was salvaged wrote that generation.
func (f *finder) lostEras(g *generation, eras []engine.Era) []engine.Era {
	if eras[0].After == 0 || len(eras) >= maxEras {
		return nil
	}
	for _, older := range slices.Backward(f.all) {
		if older.number >= g.number || older.last() == 0 || !f.salvagedSince(older, g) {
			continue
		}
		return slices.DeleteFunc(slices.Clone(f.erasOf(older)), func(e engine.Era) bool { return e.After >= eras[0].After })
	}
	return nil
}
