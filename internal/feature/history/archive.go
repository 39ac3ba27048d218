package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// CompactedError returns the error for a read of records at or before base, where the log starts.
func CompactedError(ctx context.Context, l core.StoredLog, base uint64) error {
	return fmt.Errorf("%w: the log starts after record %d%s",
		savepoint.ErrCompacted, base, UnarchiveAdvice(ctx, l, base))
}

// UnarchiveAdvice returns the end of an error about the records up to base. It is empty unless they
// may be in an archive.
func UnarchiveAdvice(ctx context.Context, l core.StoredLog, base uint64) string {
	const remedy = `bring them back with Store.Unarchive or the command "compact -undo"`
	s, err := l.Snapshot(ctx, base)
	baseUnknown := err != nil || s == nil
	switch {
	case baseUnknown, s.Removed == record.Unmarked && s.OwnReason() == record.SnapshotCompacted:
		return "; if earlier records are archived, " + remedy
	case s.Removed == record.Archived:
		return "; earlier records are archived: " + remedy
	}
	return ""
}

// DeleteSegments calls a.Delete and converts a panic to an error.
func DeleteSegments(ctx context.Context, a archive.Deleter, kind, id string) (err error) {
	defer savepoint.Guard("Archive.Delete", &err)
	return a.Delete(ctx, kind, id)
}

// ListSegments calls l.Segments and converts a panic to an error.
func ListSegments(ctx context.Context, l archive.Lister, kind, id string) (all []archive.Segment, err error) {
	defer savepoint.Guard("Archive.Segments", &err)
	return l.Segments(ctx, kind, id)
}

// DeleteSegment calls l.DeleteSegment and converts a panic to an error.
func DeleteSegment(ctx context.Context, l archive.Lister, s *archive.Segment) (err error) {
	defer savepoint.Guard("Archive.DeleteSegment", &err)
	return l.DeleteSegment(ctx, s)
}

// PutSegment calls a.Put and converts a panic to an error.
func PutSegment(ctx context.Context, a archive.Archive, s *archive.Segment) (err error) {
	defer savepoint.Guard("Archive.Put", &err)
	return a.Put(ctx, s)
}

// RememberArchived records in the database's metadata that a machine has archived records. Call it
// before the machine's base is replaced by one that may not show that.
func RememberArchived(ctx context.Context, db *core.DB, k *core.Kind, id string) error {
	_, h, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil {
		return err
	}
	return ownership.NoteArchived(ctx, db.Notes, h.Created)
}
