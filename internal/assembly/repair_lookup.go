package assembly

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// lookUpSegment answers repair.Segment. It decrypts the segment, as the admin socket does with
// everything that it serves.
func lookUpSegment(ctx context.Context, db *core.DB, q *repair.Request) (*archive.Segment, error) {
	if db.Options.Archive == nil {
		return nil, fmt.Errorf("%w: the server has no archive", savepoint.ErrNotFound)
	}
	u := archiving.Unarchiver{DB: db, Kind: db.Kinds.FindOrStub(q.Kind), ID: q.ID}
	return u.Get(ctx, &record.Snapshot{Seq: q.Point.Seq, Digest: q.Digest})
}

// lookUpLabel answers repair.Labeled; see repair.Result.Labeled.
func lookUpLabel(ctx context.Context, db *core.DB, k *core.Kind, label string) (map[string]string, error) {
	found := map[string]string{}
	for head, err := range feed.List(ctx, db, k.Name, feed.ListOptions{Label: label, Deleted: true}) {
		switch {
		case err == nil:
			found[head.ID] = ""
		case head.ID == "":
			return nil, err
		default:
			found[head.ID] = err.Error()
		}
	}
	return found, nil
}
