// Package lineage lets package offsite compare a database file with a backup, without adding to the
// API of package backup.
package lineage

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// A Tip is the latest point in time of a history.
type Tip struct {
	Time time.Time
	Text string
}

// Compare returns the tip of the backup's current history if that has records or edits which the
// file lacks, and nil otherwise. The file is described by its ID and by its history just after it
// was opened for writing; target is a backup.Target. The error matches backup.ErrOther if the
// backup belongs to another database. Package backup sets this variable.
//
// Opening a file without adding records leaves no era, so edits from that time may be the file's
// own. They count only if otherWriter reports that a server on another disk wrote last.
var Compare func(ctx context.Context, target any, id string, file engine.History, otherWriter bool) (*Tip, error)
