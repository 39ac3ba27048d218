package ownership

import (
	"context"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// CameFromFile reports whether a database that is not in a file was copied from a file that had an
// archive, a key store or mirrors.
func CameFromFile(ctx context.Context, s notes.Store) (bool, error) {
	c, err := claimNote.Read(ctx, s)
	if notes.IsCorrupt(err) { // Load reports it.
		return false, nil
	}
	return c.Place.Path != "" || len(c.Older) > 0, err
}

var archivedNote = notes.Declare[int64](notes.Spec{Name: record.NoteArchived, What: "the record that the database has an archive", IfCorrupt: notes.Ignore})

// NoteArchived records that the archive has records of the machine that was created at the given
// time. Call it before a change after which the machine's own log no longer shows that. It stores
// only the latest such time, so that no ID outlasts a purge.
func NoteArchived(ctx context.Context, s notes.Store, created int64) error {
	return archivedNote.Update(ctx, s, func(latest *int64) error {
		*latest = max(*latest, created)
		return nil
	})
}

// MayBeArchived reports whether NoteArchived may have been called for a machine.
func MayBeArchived(ctx context.Context, s notes.Store, created int64) (bool, error) {
	latest, there, err := archivedNote.Lookup(ctx, s)
	return there && created <= latest, err
}
