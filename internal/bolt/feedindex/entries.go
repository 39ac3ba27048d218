package feedindex

import (
	"errors"
	"iter"
	"runtime"

	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Entries holds the entries that a transaction adds to the index.
type Entries struct {
	Added    []format.IndexEntry // of new events, in the order of their positions
	Restored []format.IndexEntry // of restored events, whose positions are older
	// If Groups is set, the entries of new events are parsed from it when they are stored. In the field
	// Added, they would take as much memory as the groups themselves.
	Groups []memtable.Entry
}

// all yields the index entries of the new events. They come from c.Added or, if
// c.Groups is set, are parsed from those groups.
func (c *Entries) all() iter.Seq2[format.IndexEntry, error] {
	return func(yield func(format.IndexEntry, error) bool) {
		for _, e := range c.Added {
			if !yield(e, nil) {
				return
			}
		}
		var w format.WriteEvents
		for i := range c.Groups {
			if i%layout.YieldEvery == 0 {
				runtime.Gosched()
			}
			err := format.EachEncodedWrite(c.Groups[i].Payload, func(b []byte) error {
				for w.Begin(b); w.Next(); {
					e := &w.Entry
					entry := format.IndexEntry{Pos: e.Pos, Number: w.Number, Seq: e.Seq, Time: e.Time, Terms: HashesOf(w.Kind, e.Bytes)}
					if !yield(entry, nil) {
						return format.ErrWritesEnd
					}
				}
				return w.Err()
			})
			if err == nil {
				continue
			}
			if errors.Is(err, format.ErrWritesEnd) {
				return
			}
			if !yield(format.IndexEntry{}, err) {
				return
			}
		}
	}
}

// HashesOf returns the hashes of the attributes by which queries can filter the encoded event b,
// such as its name, phases and actor. kind is the event's kind. If b cannot be parsed, the result
// contains only the kind, and its Known field is false.
func HashesOf(kind uint32, b []byte) format.TermHashes {
	t, ok := record.PeekTerms(b)
	if !ok {
		return format.TermHashes{Kind: kind}
	}
	s := format.TermHashes{Known: true, Kind: kind, Name: format.HashTerm(t.Name), From: format.HashTerm(t.From), Origin: t.Origin, Actor: format.HashActor(t.Actor)}
	s.To = s.From
	if string(t.To) != string(t.From) {
		s.To = format.HashTerm(t.To)
	}
	return s
}
