package projection

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A timelineStart records that the database was restored from a backup, or received an import.
// A projection that keeps results elsewhere may be ahead of the database after either.
type timelineStart struct {
	Imported bool
	Time     int64 // microseconds since 1970
}

var timelineNote = notes.Declare[[]timelineStart](listSpec(record.NoteTimeline))

// newProjectionWindow applies to projections that have no saved position. Such a projection is told
// about a restore or an import only if it happened within this window. Otherwise the projection is
// assumed to be new, with no outdated results.
const newProjectionWindow = 7 * 24 * time.Hour

// RecordRestore stores that the database has just been restored from a backup.
func (r *Registry) RecordRestore(ctx context.Context) { r.recordTimeline(ctx, false) }

// RecordImport stores that the database is receiving an import.
func (r *Registry) RecordImport(ctx context.Context) { r.recordTimeline(ctx, true) }

// LastImport returns when the database last received an import, in microseconds since 1970.
func (r *Registry) LastImport(ctx context.Context) (at int64, ok bool, err error) {
	starts, err := timelineNote.Read(ctx, r.env.Notes)
	for _, s := range starts {
		if s.Imported {
			return s.Time, true, err
		}
	}
	return 0, false, err
}

func (r *Registry) recordTimeline(ctx context.Context, imported bool) {
	start := timelineStart{imported, time.Now().UnixMicro()}
	if err := timelineNote.Update(ctx, r.env.Notes, func(all *[]timelineStart) error {
		for _, s := range *all { // The times must ascend, even if the clock was set back.
			start.Time = max(start.Time, s.Time+1)
		}
		*all = append(slices.DeleteFunc(*all, func(s timelineStart) bool { return s.Imported == imported }), start)
		return nil
	}); err != nil {
		r.env.Notes.Log.Warn("projections will not be told that the database was restored or imported: their results may no longer match the database, so rebuild them", "error", err)
	}
}

// CopyTimeline replaces the restores and imports that r has recorded with those of another
// database.
func (r *Registry) CopyTimeline(ctx context.Context, from *Registry) error {
	starts, err := timelineNote.Read(ctx, from.env.Notes)
	if err != nil {
		return err
	}
	return timelineNote.Write(ctx, r.env.Notes, starts)
}

// Announce is [Source.Announce] for the named projection. It passes report a text that describes
// the restore or import.
func (r *Registry) Announce(ctx context.Context, name string, saved uint64, report func(text string) error) error {
	starts, err := timelineNote.Read(ctx, r.env.Notes)
	if err != nil || len(starts) == 0 {
		return err
	}
	all, err := enrolledNote.Read(ctx, r.env.Notes)
	if err != nil {
		return err
	}
	var seen int64
	if i := indexOf(all, name); i >= 0 {
		seen = all[i].Timeline
	}
	for _, start := range starts {
		if start.Time <= seen {
			continue
		}
		what := "was restored from a backup"
		if start.Imported {
			what = "received an import"
		}
		if at := time.UnixMicro(start.Time).UTC(); (saved > 0 && !start.Imported) || (saved == 0 && time.Since(at) < newProjectionWindow) {
			if err := report(fmt.Sprintf("the database %s at %s, so results that are kept elsewhere may be ahead of it: "+
				"discard what was built from records after position %d, or set Options.Resume", what, at.Format(time.RFC3339), saved)); err != nil {
				return err
			}
		}
	}
	return enrolledNote.Update(ctx, r.env.Notes, func(all *[]enrolled) error {
		if i := indexOf(*all, name); i >= 0 {
			(*all)[i].Timeline = starts[len(starts)-1].Time
		}
		return nil
	})
}
