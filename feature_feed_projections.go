package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/projection"
)

// projectionSource implements [projection.Source], which documents the methods.
type projectionSource struct {
	*projection.Leader
	db     *DB
	name   string
	reader *feedReader
}

func (db *DB) openProjection(name string) (projection.Source[AnyRecord], error) {
	if err := checkFeedName(name); err != nil {
		return nil, err
	}
	if err := db.writable(); err != nil {
		return nil, err
	}
	reader, err := db.newFeedReader()
	if err != nil {
		return nil, err
	}
	return &projectionSource{db.projections.Leader(name), db, name, reader}, nil
}

func (s *projectionSource) Lead(ctx context.Context, fn func(context.Context) error) error {
	led := false
	refreshStats := func() { _, _ = s.db.FeedPos(ctx, s.name) }
	err := s.Leader.Lead(ctx, refreshStats, func(ctx context.Context) error {
		led = true
		return fn(ctx)
	})
	if led {
		return err
	}
	return outward(err)
}

func (s *projectionSource) Enroll(ctx context.Context) error {
	return outward(s.db.projections.Enroll(ctx, s.name))
}

func (s *projectionSource) Announce(ctx context.Context, saved uint64, report func(error) error) error {
	var refused error
	err := s.db.projections.Announce(ctx, s.name, saved, func(text string) error {
		refused = report(otherTimeline{&HistoryError{At: saved, Common: saved}, text})
		return refused
	})
	return cmp.Or(refused, outward(err))
}

// otherTimeline is the error that tells a projection about a restore or an import. It wraps a
// HistoryError but has its own text, because it is not known how far the projection had read
// before.
type otherTimeline struct {
	err  *HistoryError
	text string
}

func (e otherTimeline) Error() string { return e.text }
func (e otherTimeline) Unwrap() error { return e.err }

func (s *projectionSource) Next(ctx context.Context, after uint64, limit int, fn func(projection.Page[AnyRecord]) error) error {
	return s.reader.next(ctx, after, limit, func(page *recordPage, upTo uint64) error {
		// Purge records a loss before it removes the machine, so this must follow the read of page.
		purges, err := s.db.projections.Purged(ctx, page.records, after, upTo)
		if err != nil {
			return err
		}
		var items []projection.Item[AnyRecord]
		for _, p := range purges {
			items = append(items, s.purgeItem(p))
		}
		for i := range page.records {
			items = append(items, s.recordItem(ctx, &page.records[i]))
		}
		slices.SortFunc(items, func(a, b projection.Item[AnyRecord]) int { return cmp.Compare(a.Record.Pos, b.Record.Pos) })
		if err := fn(projection.Page[AnyRecord]{Items: items, UpTo: upTo, More: page.full()}); err != nil {
			return err
		}
		s.Reached(upTo)
		return nil
	})
}

// purgeItem returns the item that tells a projection about a purge.
func (s *projectionSource) purgeItem(p projection.Purge) projection.Item[AnyRecord] {
	kind, what := s.db.kinds.findOrStub(p.Kind).name, "a machine"
	if p.Earlier > 0 {
		what = fmt.Sprintf("up to %d machines", p.Earlier+1)
	}
	return projection.Item[AnyRecord]{
		Record: AnyRecord{Meta: Meta{Kind: kind, Seq: p.Seq, Pos: p.Pos}},
		State:  projection.Purged,
		Err:    outwardf("%w: %w: Purge removed records of %s of kind %q before the projection had read them", ErrCompacted, ErrNotFound, what, kind),
	}
}

// recordItem decodes a record for a projection. Like Feed, it falls back to a document if it cannot
// decode the event into its Go type. Unlike Feed, it also reports the reason.
func (s *projectionSource) recordItem(ctx context.Context, rec *engine.Record) projection.Item[AnyRecord] {
	db := s.db
	var item projection.Item[AnyRecord]
	out, env, err := db.parseFeedRecord(rec)
	if err == nil {
		if k := db.kinds.find(out.Kind); k == nil {
			item.State = projection.Unregistered
			out, err = documentRecord(out.Kind, out.ID, rec.Seq, rec.Pos, &env)
			if err == nil && len(s.Kinds()) > 0 && db.leftByRollback(ctx, out.Kind) {
				return projection.Item[AnyRecord]{Record: out, State: projection.RolledBack, Err: outwardf("%w: only a release that was rolled back has the kind", ErrNewer)}
			}
		} else if out, err = (&upcaster{kind: k, id: out.ID}).record(rec.Seq, rec.Pos, &env); err != nil {
			out, _ = documentRecord(out.Kind, out.ID, rec.Seq, rec.Pos, &env) // the first error is more informative
			err = db.markOutdated(ctx, k, out.ID, false, err)
		}
	}
	item.Record = out
	switch {
	case errors.Is(rec.Err, engine.ErrTrimmed):
		item.State = projection.Compacted
	case errors.Is(err, ErrNewer) && !outdated.Is(err):
		item.State, item.Err = s.newerRecord(ctx, &out.Meta, err)
	case err != nil:
		item.State, item.Err = projection.Unreadable, outward(err)
	}
	return item
}

// newerRecord classifies a record that cannot be decoded because of why, which matches ErrNewer.
func (s *projectionSource) newerRecord(ctx context.Context, m *Meta, why error) (projection.State, error) {
	k := s.db.kinds.find(m.Kind)
	if k != nil && k.newerEvent(m.Name) != nil {
		return projection.RolledBack, outward(why)
	}
	if k == nil || m.Version.Compare(k.version) <= 0 {
		return projection.Unreadable, outward(why)
	}
	head, _, err := s.db.durableHead(ctx, k, m.ID)
	if err != nil {
		return projection.Unreadable, outward(err)
	}
	if head.Version.Compare(k.version) > 0 {
		// A rollback leaves deleted machines as they are; see hasNewerVersion.
		leftByRollback := head.Deleted && (k.rolledBack || s.Shared())
		if !leftByRollback {
			return projection.Unreadable, outward(why)
		}
	}
	return projection.RolledBack, outwardf("%w: version %s wrote the record, and was rolled back before the projection had read it", ErrNewer, m.Version)
}

func (s *projectionSource) Kinds() map[string]bool {
	kinds, _ := s.db.kinds.named(nil) // fails only for a name
	keepsEvents := make(map[string]bool, len(kinds))
	for _, k := range kinds {
		keepsEvents[k.name] = k.strategy.keepsEvents()
	}
	return keepsEvents
}

func (s *projectionSource) Registered(kind string) bool {
	return s.db.kinds.has(kind) || s.db.kinds.find(kind) != nil
}

// Closed is true as soon as Lead can return ErrClosed, which is just before db.closed is set.
func (s *projectionSource) Closed() bool { return s.db.tasks.Stopping() }
