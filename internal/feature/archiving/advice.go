package archiving

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// remedy ends an error about archived records.
const remedy = `bring them back with Store.Unarchive or the command "compact -undo"`

// CompactedError returns the error for a read of records at or before base, where the log starts.
func CompactedError(ctx context.Context, l core.StoredLog, base uint64) error {
	return fmt.Errorf("%w: the log starts after record %d%s",
		savepoint.ErrCompacted, base, UnarchiveAdvice(ctx, l, base))
}

// UnarchiveAdvice returns the end of an error about the records up to base. It is empty unless they
// may be in an archive.
func UnarchiveAdvice(ctx context.Context, l core.StoredLog, base uint64) string {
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
