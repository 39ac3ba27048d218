package projection

import (
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
)

// A Restoration follows the projections while the archived segments of one machine are restored to
// its log, from the last to the first.
//
// When a range of records is removed, an engine may keep a marker in the feed only at the position
// of the last one. A projection whose position is within the range has then skipped records, but
// does not find out until it reaches the marker. Restoring the records removes the marker, so
// without ReportPassed the loss would go unnoticed.
type Restoration struct {
	Next   uint64            // the position of the first record restored so far, or of an earlier call's marker, or 0
	lowest map[string]uint64 // the lowest position at which ReportPassed has found each projection
}

// ReportPassed is called before the records of a segment are restored. It logs and counts a loss for
// each projection that has skipped one of them, and had not reached the marker. A batch in progress
// counts as processed, although it may yet fail and be read again.
func (r *Registry) ReportPassed(ctx context.Context, feed engine.Engine, m Machine, records []archive.Record, state *Restoration) error {
	if len(records) == 0 {
		return nil
	}
	positions, err := r.positions(ctx)
	if err != nil {
		return err
	}
	if state.lowest == nil {
		state.lowest = maps.Clone(positions)
	}
	last := max(records[len(records)-1].Pos, state.Next)
	for name, saved := range positions {
		state.lowest[name] = min(state.lowest[name], saved) // It may have been rewound.
		leader := r.leaderOf(name)
		if state.lowest[name] >= last || (leader != nil && leader.ignores(m.Kind)) {
			continue
		}
		skipped, err := hasSkipped(ctx, feed, saved, records)
		if err == nil && !skipped && leader != nil {
			skipped, err = hasSkipped(ctx, feed, leader.readBeforeMarker(m), records)
		}
		if err != nil {
			return err
		}
		if skipped {
			r.env.Notes.Log.Error("a projection has passed these archived records and may not receive them: rebuild it, unless it ignores their kind or read them before they were archived",
				"name", name, "kind", m.Kind, "id", m.ID, "from_seq", records[0].Seq)
			r.Report(name, func(s *Status) { s.Losses++ })
		}
	}
	return nil
}

// hasSkipped reports whether a reader at pos may have passed one of the records without being told.
func hasSkipped(ctx context.Context, feed engine.Engine, pos uint64, records []archive.Record) (bool, error) {
	unread := sort.Search(len(records), func(i int) bool { return records[i].Pos > pos })
	if unread == 0 {
		return false, nil
	}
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
	UpTo    uint64
	Markers []Marker // in ascending order of position
}

// A Marker is an item of a page that tells a projection that records of a machine were removed.
type Marker struct {
	Machine
	After uint64 // the position of the page's previous item, or 0
}

// SetPage records the page that the projection is about to process, and whose end may be ahead of
// its saved position. A nil page means that it will read those records again.
func (l *Leader) SetPage(page *PageRead) { l.page.Store(page) }

// readBeforeMarker returns how far the projection gets in its page before it is told that records of
// m were removed. It returns 0 if there is no page.
func (l *Leader) readBeforeMarker(m Machine) uint64 {
	page := l.page.Load()
	if page == nil {
		return 0
	}
	for _, marker := range page.Markers {
		if marker.Machine == m {
			return marker.After
		}
	}
	return page.UpTo
}
