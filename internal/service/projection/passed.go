package projection

import (
	"context"
	"slices"
	"sort"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
)

// ReportPassed is called before archived records of a machine are restored to the log. It logs and
// counts a loss for each projection whose position lies among those records, or between them and
// next, the position of the first record that the same call has already restored. next may be 0.
//
// When a range of records is removed, an engine may keep a marker in the feed only at the position
// of the last one. A projection whose position is within the range has then skipped records, but
// does not find out until it reaches the marker. Restoring the records removes the marker, so
// without ReportPassed the loss would go unnoticed.
func (r *Registry) ReportPassed(ctx context.Context, feed engine.Feeder, kind, id string, records []archive.Record, next uint64) error {
	if len(records) == 0 {
		return nil
	}
	positions, err := r.positions(ctx)
	if err != nil {
		return err
	}
	for name, saved := range positions {
		leader := r.leaderOf(name)
		if leader != nil && leader.ignores(kind) {
			continue
		}
		skipped, err := hasSkipped(ctx, feed, saved, records, next)
		if err == nil && !skipped && leader != nil {
			skipped, err = hasSkipped(ctx, feed, leader.readWithoutMarker(Machine{kind, id}), records, next)
		}
		if err != nil {
			return err
		}
		if skipped {
			r.env.Notes.Log.Error("a projection has passed these archived records and will not receive them: rebuild it, unless it ignores their kind or read them before they were archived",
				"name", name, "kind", kind, "id", id, "from_seq", records[0].Seq)
			r.Report(name, func(s *Status) { s.Losses++ })
		}
	}
	return nil
}

// hasSkipped reports whether a reader at pos may have passed one of the records without being told.
func hasSkipped(ctx context.Context, feed engine.Feeder, pos uint64, records []archive.Record, next uint64) (bool, error) {
	first, last := records[0].Pos, max(records[len(records)-1].Pos, next)
	if pos < first || pos >= last {
		return false, nil
	}
	unread := sort.Search(len(records), func(i int) bool { return records[i].Pos > pos })
	passed := records[unread-1].Pos
	marked, err := feed.Feed(ctx, passed-1, 1, func(engine.Record) error { return nil })
	return marked != passed, err // With a marker, it has read that record or was told that it is missing.
}

// Reads is [Source.Reads].
func (l *Leader) Reads(kinds []string) { l.kinds.Store(&kinds) }

// ignores reports whether the projection is known not to read a kind. Its kinds are not stored, so
// they are known only while this process runs it.
func (l *Leader) ignores(kind string) bool {
	kinds := l.kinds.Load()
	return kinds != nil && len(*kinds) > 0 && !slices.Contains(*kinds, kind)
}

// A Machine names a machine by the current name of its kind.
type Machine struct{ Kind, ID string }

// A PageRead describes the last page that a projection has read from the feed.
type PageRead struct {
	UpTo   uint64
	Marked []Machine // those for which the page has a marker of removed records
}

// SetPage records the page that the projection is about to process, and whose end may be ahead of
// its saved position. A nil page means that it will read those records again.
func (l *Leader) SetPage(page *PageRead) { l.page.Store(page) }

// readWithoutMarker returns the end of the projection's page. It returns 0 if there is no page, or
// if the page tells the projection that records of m were removed.
func (l *Leader) readWithoutMarker(m Machine) uint64 {
	page := l.page.Load()
	if page == nil || slices.Contains(page.Marked, m) {
		return 0
	}
	return page.UpTo
}
