package feed

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// SearchWithArchived implements bridge.DB.QueryWithArchived. It starts again if the log is
// rewritten, because records that move between the file and the archive could be missed in both.
func SearchWithArchived(ctx context.Context, db *core.DB, q Query) (page savepoint.Page[savepoint.AnyRecord], err error) {
	log := db.LogOf(db.Kinds.FindOrStub(q.Kind), q.ID)
	q.Kind = log.Kind.Name // The caller may have listed the machine under a former name of its kind.
	q.Limit = math.MaxInt32
	q.Newest = false
	q.InFile = true // The archived records are added below.
	q.Cursor = ""
	err = core.RetryRewritten(ctx, func() error {
		c := pageCollector{db: db, q: &q, decode: db.DecodeRecord, unpaged: true}
		head, h, err := log.ReadHead(ctx)
		if err != nil {
			return err
		}
		seen := core.LogVersionOf(&head, &h)
		if err = c.collect(ctx); err == nil {
			err = c.prependArchived(ctx, log, &h)
		}
		if err != nil {
			return log.Explain(ctx, seen, err)
		}
		page = c.page
		return log.Unchanged(ctx, seen)
	})
	if errors.Is(err, savepoint.ErrNotFound) { // The machine has been purged.
		return savepoint.Page[savepoint.AnyRecord]{}, nil
	}
	if err != nil {
		return savepoint.Page[savepoint.AnyRecord]{}, savepoint.Outwardf("query %s %.60q: %w", q.Kind, q.ID, err)
	}
	return page, nil
}

// prependArchived puts the archived records that match at the start of the page. It reports a
// missing or corrupt segment in Page.Damaged, and cannot reach the segments before that one.
func (c *pageCollector) prependArchived(ctx context.Context, log core.StoredLog, h *record.Head) error {
	if h.Base == 0 {
		return nil
	}
	base, err := log.Base(ctx, h.Base)
	for err == nil && base.MayFollowArchived() {
		var s *archive.Segment
		s, err = checkedSegment(ctx, c.db, log, base, h.Gaps)
		if s == nil {
			break
		}
		later := c.page.Records
		c.page.Records = nil
		for _, r := range s.Records {
			// The page has no limit.
			_ = c.add(engine.Record{Machine: log.Key, Seq: r.Seq, Pos: r.Pos, Bytes: r.Bytes})
		}
		c.page.Records = slices.Concat(c.page.Records, later)
		base = new(record.Snapshot)
		err = base.Parse(s.Base, log.Key)
	}
	if errors.Is(err, savepoint.ErrNotFound) || errors.Is(err, savepoint.ErrCorrupt) {
		c.page.Damaged = append(c.page.Damaged, savepoint.Outwardf("%s %.60q: %w", log.Kind.Name, log.ID, err))
		return nil
	}
	return err
}

// checkedSegment returns the segment that ends at base. It returns nil without an error if there is
// none, and base does not say that there must be one.
func checkedSegment(ctx context.Context, db *core.DB, log core.StoredLog, base *record.Snapshot, gaps record.Gaps) (*archive.Segment, error) {
	optional := base.Removed != record.Archived
	if db.Options.Archive == nil {
		if optional {
			return nil, nil
		}
		return nil, fmt.Errorf("%w: the records up to %d are archived, but no archive is configured",
			savepoint.ErrCompacted, base.Seq)
	}
	u := archiving.Unarchiver{DB: db, Kind: log.Kind, ID: log.ID}
	s, err := u.Get(ctx, base)
	if optional && errors.Is(err, savepoint.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the archived records up to %d: %w", base.Seq, err)
	}
	if err := archiving.CheckSegment(ctx, log, s, base, gaps); err != nil {
		return nil, fmt.Errorf("%w: archive segment %d to %d: %w", savepoint.ErrCorrupt, s.After, s.To, err)
	}
	return s, nil
}
