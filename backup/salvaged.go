package backup

import (
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// A salvaged file keeps the ID and the positions of the database but may lack any of its records,
// so positions do not show what only the earlier generations contain.

// positionJump is how far a file advances its position beyond the highest one it finds when its
// counters are lost, as in a salvage without meta pages. It equals counterSlack in package bolt.
const positionJump = 1 << 40

// recordsAfter returns the number of records after position pos in the history that leads to the
// end of a generation. Positions that were skipped by a jump do not count.
func (f *finder) recordsAfter(end *generation, pos uint64) (n uint64) {
	last := end.pos()
	advance := func(to uint64) {
		if to <= pos {
			return
		}
		// A jump starts below pos if the latest records were lost, so round to the nearest one.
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

// salvagedSince reports whether the file that wrote g came from a salvage after generation older.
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

// salvagedEnds returns the last generation of each history as it was before each salvage.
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

// lostEras returns the eras that preceded those of a generation if a salvage lost them all. It
// assumes that the salvaged file is the one that last wrote to the backup.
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
