package savepoint

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// findWithArchived implements bridge.Inspection.QueryWithArchived. It starts again if the log is
// rewritten, because records that move between the file and the archive could be missed in both.
func (db *DB) findWithArchived(ctx context.Context, q Query) (page Page[AnyRecord], err error) {
	log := db.logOf(db.kinds.findOrStub(q.Kind), q.ID)
	q.Kind = log.kind.name // The caller may have listed the machine under a former name of its kind.
	q.Limit = math.MaxInt32
	q.Newest = false
	q.Cursor = ""
	err = retryRewritten(ctx, func() error {
		c := pageCollector{db: db, q: &q, decode: db.decodeRecord}
		head, h, err := log.readHead(ctx)
		if err != nil {
			return err
		}
		seen := versionOf(&head, &h)
		if err = c.collect(ctx); err == nil {
			err = c.prependArchived(ctx, log, &h)
		}
		if err != nil {
			return log.explain(ctx, seen, err)
		}
		page = c.page
		return log.unchanged(ctx, seen)
	})
	if errors.Is(err, ErrNotFound) { // The machine has been purged.
		return Page[AnyRecord]{}, nil
	}
	if err != nil {
		return Page[AnyRecord]{}, outwardf("query %s %.60q: %w", q.Kind, q.ID, err)
	}
	return page, nil
}

// prependArchived puts the archived records that match at the start of the page. It reports a
// missing or corrupt segment in Page.Damaged, and cannot reach the segments before that one.
func (c *pageCollector) prependArchived(ctx context.Context, log storedLog, h *record.Head) error {
	if h.Base == 0 {
		return nil
	}
	base, err := log.base(ctx, h.Base)
	for err == nil && base.MayFollowArchived() {
		var s *archive.Segment
		s, err = c.db.checkedSegment(ctx, log, base, h.Gaps)
		if s == nil {
			break
		}
		later := c.page.Records
		c.page.Records = nil
		for _, r := range s.Records {
			_ = c.add(engine.Record{Machine: log.Key, Seq: r.Seq, Pos: r.Pos, Bytes: r.Bytes}) // The page has no limit.
		}
		c.page.Records = slices.Concat(c.page.Records, later)
		base = new(record.Snapshot)
		err = base.Parse(s.Base, log.Key)
	}
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) {
		c.page.Damaged = append(c.page.Damaged, outwardf("%s %.60q: %w", log.kind.name, log.id, err))
		return nil
	}
	return err
}

// checkedSegment returns the segment that ends at base. It returns nil without an error if there is
// none, and base does not say that there must be one.
func (db *DB) checkedSegment(ctx context.Context, log storedLog, base *record.Snapshot, gaps record.Gaps) (*archive.Segment, error) {
	optional := base.Removed != record.Archived
	if db.opt.Archive == nil {
		if optional {
			return nil, nil
		}
		return nil, fmt.Errorf("%w: the records up to %d are archived, but no archive is configured", ErrCompacted, base.Seq)
	}
	u := unarchiver{db: db, kind: log.kind, id: log.id}
	s, err := u.get(ctx, base)
	if optional && errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the archived records up to %d: %w", base.Seq, err)
	}
	if err := checkSegment(ctx, log, s, base, gaps); err != nil {
		return nil, fmt.Errorf("%w: archive segment %d to %d: %w", ErrCorrupt, s.After, s.To, err)
	}
	return s, nil
}
