package savepoint

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// lookUpSegment answers repair.Segment. It decrypts the segment, as the admin socket does with
// everything that it serves.
func (db *DB) lookUpSegment(ctx context.Context, q *repair.Request) (*archive.Segment, error) {
	if db.opt.Archive == nil {
		return nil, fmt.Errorf("%w: the server has no archive", ErrNotFound)
	}
	u := unarchiver{db: db, kind: db.kinds.findOrStub(q.Kind), id: q.ID}
	return u.get(ctx, &record.Snapshot{Seq: q.Point.Seq, Digest: q.Digest})
}

// lookUpLabel answers repair.Labeled; see repair.Result.Labeled.
func (db *DB) lookUpLabel(ctx context.Context, k *kind, label string) (map[string]string, error) {
	found := map[string]string{}
	for head, err := range db.List(ctx, k.name, ListOptions{Label: label, Deleted: true}) {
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
