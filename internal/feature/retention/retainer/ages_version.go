package retainer

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// versionNote states that a version of a kind has been in use since the clock read Open.
type versionNote struct {
	Version uint64
	Open    time.Duration
}

var versionNotes = notes.Declare[versionNote](notes.Spec{Name: record.NoteVersion, What: "the time since which a kind's version has been in use", IfCorrupt: notes.Ignore})

// InUse returns for how long a version of a kind has been in use. That time starts at the first
// call for the version, in any process, and starts again after a call for another version, or
// if the kind's note is corrupt. The Clock must be loaded.
func (c *Clock) InUse(ctx context.Context, s notes.Store, kind string, version uint64) (time.Duration, error) {
	now := c.Now()
	since := time.Duration(0)
	if err := versionNotes.Of(kind).Update(ctx, s, func(n *versionNote) error {
		if n.Version != version || n.Open > now {
			*n = versionNote{version, now}
		}
		since = n.Open
		return nil
	}); err != nil {
		return 0, fmt.Errorf("store since when the kind's version has been in use: %w", err)
	}
	return now - since, nil
}
