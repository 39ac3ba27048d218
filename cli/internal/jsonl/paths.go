package jsonl

import "github.com/liap-tui/savepoint/internal/storage/record"

// The paths that the command set has assigned are exported in the field "seed", for which a full
// state has no other use.

// SeedOf returns the value of the field "seed" for a record, or nil.
func SeedOf(e *record.Envelope) []byte {
	if e.Name == record.Replaced && len(e.Assigned) > 0 {
		return record.AppendPaths(nil, e.Assigned)
	}
	return e.Seed
}

// readPaths is the inverse of SeedOf.
func (l *Line) readPaths() {
	if l.Name == record.Replaced && l.Reason == record.Saved {
		l.Assigned, l.Seed = record.ParsePaths(l.Seed), nil
	}
}
