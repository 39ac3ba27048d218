package savepoint

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A timelineStart records that the database was restored from a backup, or received an import.
// A projection that keeps results elsewhere may be ahead of the database after either.
type timelineStart struct {
	Imported bool
	Time     int64 // microseconds since 1970
}

// newProjectionWindow applies to projections that have no saved position. Such a projection is told
// about a restore or an import only if it happened within this window. Otherwise the projection is
// assumed to be new, with no outdated results.
const newProjectionWindow = 7 * 24 * time.Hour

// recordTimeline stores that a restore or an import has just happened.
func (db *DB) recordTimeline(ctx context.Context, imported bool) {
	start := timelineStart{imported, time.Now().UnixMicro()}
	if err := updateList(ctx, db, noteTimeline, func(all []timelineStart) []timelineStart {
		for _, s := range all { // The times must ascend, even if the clock was set back.
			start.Time = max(start.Time, s.Time+1)
		}
		return append(slices.DeleteFunc(all, func(s timelineStart) bool { return s.Imported == imported }), start)
	}); err != nil {
		db.log.Warn("projections will not be told that the database was restored or imported: their results may no longer match the database, so rebuild them", "error", err)
	}
}

// Announce implements [projection.Source].
func (s *projectionSource) Announce(ctx context.Context, saved uint64, report func(error) error) error {
	starts, _, err := readList[timelineStart](ctx, s.db, noteTimeline)
	if err != nil || len(starts) == 0 {
		return outward(err)
	}
	enrolled, _, err := readList[enrolledProjection](ctx, s.db, noteProjections)
	if err != nil {
		return outward(err)
	}
	mine := func(p enrolledProjection) bool { return string(p.Name) == s.name }
	var seen int64
	if i := slices.IndexFunc(enrolled, mine); i >= 0 {
		seen = enrolled[i].Timeline
	}
	for _, start := range starts {
		if start.Time <= seen {
			continue
		}
		what := "was restored from a backup"
		if start.Imported {
			what = "received an import"
		}
		if at := stored(start.Time); saved > 0 && !start.Imported || saved == 0 && time.Since(at) < newProjectionWindow {
			if err := report(otherTimeline{&HistoryError{At: saved, Common: saved}, fmt.Sprintf("the database %s at %s, so results that are kept elsewhere may be ahead of it: "+
				"discard what was built from records after position %d, or set Options.Resume", what, at.Format(time.RFC3339), saved)}); err != nil {
				return err
			}
		}
	}
	return outward(updateList(ctx, s.db, noteProjections, func(all []enrolledProjection) []enrolledProjection {
		if i := slices.IndexFunc(all, mine); i >= 0 {
			all[i].Timeline = starts[len(starts)-1].Time
		}
		return all
	}))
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
