package jsonl

import "github.com/liap-tui/savepoint/internal/storage/record"

// The paths that the command set has assigned are exported in the field "seed". Earlier releases
// reject a line with an unknown field, and this is the only one that they accept for a full state
// without storing it. They would store it for a patch of package keep, which needs no paths.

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
