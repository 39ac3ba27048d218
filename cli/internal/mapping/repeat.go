package mapping

import (
	"hash/maphash"
	"slices"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
)

// This file tells a machine whose lines occur twice in the input from two machines with the same
// ID. It compares hashes, so that it needs no database, and no memory for each line.

var sumSeed = maphash.MakeSeed()

// A history summarizes the lines of a machine, up to the one with the given seq.
type history struct {
	seq       uint64
	last, all uint64 // the hashes of that line, and of all lines
}

// with returns the history after one more line.
func (h history) with(seq, sum uint64) history {
	return history{seq, sum, maphash.Comparable(sumSeed, [2]uint64{h.all, sum})}
}

// recordSum returns a hash of everything that a mapping sets in a line, except its machine.
func recordSum(l *jsonl.Line) uint64 {
	data, _ := codec.Marshal(l.EventDoc) // The import reports this error.
	return maphash.Comparable(sumSeed, struct {
		seq, data   uint64
		time        int64
		name, actor string
	}{l.Seq, maphash.Bytes(sumSeed, data), l.Time, l.Name, l.Actor})
}

// A repeat is a series of lines that starts a machine's history again. It is confirmed when it
// reaches the machine's latest seq with the same hash.
type repeat struct {
	history
	line    int      // where it starts
	differs []string // the fields in which that line differs from the machine's first
}

// checkRepeat handles a line that has the first or the latest seq of g, or continues g.repeat. It
// marks the line as a repeat, or returns an error.
func (c *orderChecker) checkRepeat(g *gameOrder, l *jsonl.Line, o object) error {
	l.Repeat = true
	sum, r := recordSum(l), g.repeat
	if r == nil && l.Seq == g.start.seq {
		r = &repeat{line: l.Number, differs: c.differingFields(g, o)}
		if c.mayBeAnother(r, l) {
			return l.SeqConflict(r.advice())
		}
	}
	switch {
	case g.repeat == nil && sum == g.last, g.repeat != nil && sum == r.last: // the same line twice in a row
		return nil
	case r == nil:
		return l.SeqConflict(addToID)
	}
	forward := l.Seq > r.seq
	r.history = r.with(l.Seq, sum)
	switch {
	case r.history == g.history:
		g.repeat = nil
	case forward && l.Seq < g.seq && (g.repeat != nil || r.history == g.start):
		g.repeat = r
	default:
		l.Number, l.Seq = r.line, g.start.seq
		return l.SeqConflict(r.advice())
	}
	return nil
}

// mayBeAnother reports whether r, which starts with l, may be another game even if its records are
// the same. A mapping may omit all that tells two games apart. Only an equal time outweighs such
// fields, and not in PGN, where it is often just a day.
func (c *orderChecker) mayBeAnother(r *repeat, l *jsonl.Line) bool {
	if c.pgn {
		return slices.ContainsFunc(r.differs, func(name string) bool { return name != "game" })
	}
	return len(r.differs) > 0 && !l.Timed
}

// end returns an error for the first repeat that the input has not completed, and its line.
func (c *orderChecker) end() (first *jsonl.Line, err error) {
	for id, g := range c.games {
		if r := g.repeat; r != nil && (first == nil || r.line < first.Number) {
			first = &jsonl.Line{Number: r.line, Kind: c.kind, ID: id}
			first.Seq = g.start.seq
			err = first.SeqConflict(r.advice())
		}
	}
	return first, err
}

const addToID = "add a field that tells them apart to the id in the mapping file"

func (r *repeat) advice() string {
	if len(r.differs) == 0 {
		return addToID + ", or remove these lines if they repeat only a part of the history"
	}
	return addToID + " (they differ in " + term.Shorten(braced(r.differs), 200) + ")"
}

// differingFields returns the sorted names of the fields that the first line of g lacks, or has
// with another value.
func (c *orderChecker) differingFields(g *gameOrder, o object) (names []string) {
	slices.Sort(g.startFields)
	for name, v := range o.plainFields {
		if _, same := slices.BinarySearch(g.startFields, fieldSum(name, v)); !same {
			names = append(names, name)
		}
	}
	if c.pgn && len(names) > 1 { // A game's number is a poor ID, because it depends on the file.
		names = slices.DeleteFunc(names, func(name string) bool { return name == "game" })
	}
	slices.Sort(names)
	return names
}

// plainFields yields the names and values of the fields that could be part of an ID: all cells of a
// CSV row, or the simple values on the first two levels of other objects.
func (o object) plainFields(yield func(name, value string) bool) {
	if o.cells != nil {
		o.cells(yield)
		return
	}
	plain := func(name string, v any) bool {
		switch v.(type) {
		case nil, []any, map[string]any:
			return true
		}
		return yield(name, textOf(v))
	}
	for name, v := range o.fields {
		if !plain(name, v) {
			return
		}
		members, _ := v.(map[string]any)
		for member, v := range members {
			if !plain(name+"."+member, v) {
				return
			}
		}
	}
}

// fieldSum returns a short hash of a field.
func fieldSum(name, value string) uint32 {
	return uint32(maphash.Comparable(sumSeed, [2]string{name, value}))
}
