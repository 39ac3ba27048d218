// Package lineage lets package offsite compare a database file with a backup, without adding to the
// API of package backup.
package lineage

import (
	"context"
	"io"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// A Tip is the latest point in time that can be restored from one history in a backup. Text
// describes that point for messages.
type Tip struct {
	Time time.Time
	Text string
}

// A Target is a backup.Target.
type Target interface {
	Put(ctx context.Context, name string, data []byte) error
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	List(ctx context.Context, prefix string) ([]string, error)
	Delete(ctx context.Context, name string) error
}

// Compare checks whether a backup has changes that a database file lacks. Changes are records, and
// edits such as purges, which add no record. If there are such changes, Compare returns the tip of
// the backup's current history; otherwise it returns nil. The error matches backup.ErrOther if the
// backup belongs to another database.
//
// id is the file's ID, and file is its history just after it was opened for writing. otherWriter
// means that a server on another disk was the last to write to the backup.
//
// A file's history omits the sessions (from Open to Close) that added no records. An edit that the
// backup has from an unlisted session may therefore have been made by this same file. Compare
// treats such an edit as one that the file lacks only if otherWriter is true.
//
// Compare is a variable, which package backup sets, because it needs that package's unexported
// reader of backups. The public type backup.Target crosses, as a [Target].
var Compare func(ctx context.Context, target Target, id string, file engine.History, otherWriter bool) (*Tip, error)

// A Point is a place in the log of a backup: a change of a generation, each by its number.
type Point struct {
	Generation uint64 `json:"generation"`
	Change     uint64 `json:"change"`
	Pos        uint64 `json:"position"` // after that change
}

// Max returns the later of two points.
func (p Point) Max(q Point) Point {
	if q.Generation > p.Generation || q.Generation == p.Generation && q.Change > p.Change {
		return q
	}
	return p
}

// PointOf returns the last change in the log segment or full copy with the given name. For any
// other name it returns the zero Point. Package backup sets it, as it does Compare.
var PointOf func(name string) Point
