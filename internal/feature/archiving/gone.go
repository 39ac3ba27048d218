package archiving

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// CheckGone returns ErrCompacted if [Unarchive] may be able to bring back records up to base, where
// the log starts. It asks the archive, because segments can be deleted behind the database's back.
func CheckGone(ctx context.Context, db *core.DB, l core.StoredLog, base uint64) error {
	if base == 0 {
		return nil
	}
	s, err := l.Base(ctx, base)
	if err != nil || !s.MayFollowArchived() {
		return err
	}
	if db.Options.Archive == nil {
		if s.Removed != record.Archived {
			return nil
		}
		return fmt.Errorf("%w: the records up to %d are archived, but no archive is configured: set Options.Archive or BACKUP_URL, and %s",
			savepoint.ErrCompacted, base, remedy)
	}
	u := Unarchiver{DB: db, Kind: l.Kind, ID: l.ID}
	_, err = u.Get(ctx, s)
	switch {
	case errors.Is(err, archive.ErrNotFound):
		return nil
	case err != nil:
		return fmt.Errorf("%w: read the records up to %d from the archive: %w; once that works, %s",
			savepoint.ErrCompacted, base, err, remedy)
	}
	return fmt.Errorf("%w: the records up to %d are archived: %s", savepoint.ErrCompacted, base, remedy)
}
