package projection

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Cut is a place at which an unfinished Unarchive may have left the start of a log.
//
// An engine may keep a marker in the feed only for the latest of a machine's removed records.
// Segments are restored from the last to the first, so the first step removes that marker, although
// earlier records are still missing. While the log starts at Base, the feed therefore puts a marker
// at the position Archived. If that is unknown, it reports the record at Pos as the latest removed one.
// A marker cannot share that position, because a reader that saves it would skip the record.
type Cut struct {
	Number   uint64 // of the machine
	Base     uint64
	Pos      uint64 // of the first record of the segment that follows Base
	Archived uint64 // the position of record Base, or 0 if its segment was unreadable
}

// Marker returns the position at which the feed reports the cut.
func (c Cut) Marker() uint64 { return cmp.Or(c.Archived, c.Pos) }

var cutsNote = notes.Declare[[]Cut](notes.Spec{Name: record.NoteUnarchiving, What: "the list of unfinished calls of Unarchive", IfCorrupt: notes.Discard,
	Effect: "repeat any Unarchive that has failed before you start a new projection"})

// cutsCache holds the note, because each page of the feed needs it.
type cutsCache struct {
	updates atomic.Uint64
	read    atomic.Pointer[readCuts]
}

// readCuts is the value of the note after a number of updates.
type readCuts struct {
	updates uint64
	all     []Cut
}

// Cuts returns the stored cuts, which the caller must not modify. The log of a cut may start
// elsewhere by now. Cuts does not notice the changes of other processes.
func (r *Registry) Cuts(ctx context.Context) ([]Cut, error) {
	updates := r.cuts.updates.Load()
	if read := r.cuts.read.Load(); read != nil && read.updates == updates {
		return read.all, nil
	}
	all, err := r.StoredCuts(ctx)
	if err == nil {
		r.cuts.read.Store(&readCuts{updates, all})
	}
	return all, err
}

// StoredCuts is like Cuts, but always reads the note.
func (r *Registry) StoredCuts(ctx context.Context) ([]Cut, error) {
	return cutsNote.Read(ctx, r.env.Notes)
}

// CutAt returns the stored cut of a machine at a base, or the zero Cut.
func (r *Registry) CutAt(ctx context.Context, number, base uint64) (Cut, error) {
	all, err := r.StoredCuts(ctx)
	for _, c := range all {
		if c.Number == number && c.Base == base {
			return c, err
		}
	}
	return Cut{}, err
}

// AddCut must be called before a segment is restored that follows another one.
func (r *Registry) AddCut(ctx context.Context, c Cut) error {
	return r.updateCuts(ctx, func(all []Cut) []Cut {
		return append(slices.DeleteFunc(all, func(old Cut) bool { return old.Number == c.Number && old.Base == c.Base }), c)
	})
}

// RemoveCuts is called once the archive has no more segments of a machine.
func (r *Registry) RemoveCuts(ctx context.Context, number uint64) error {
	return r.updateCuts(ctx, func(all []Cut) []Cut {
		return slices.DeleteFunc(all, func(c Cut) bool { return c.Number == number })
	})
}

func (r *Registry) updateCuts(ctx context.Context, change func([]Cut) []Cut) error {
	defer r.cuts.updates.Add(1)
	return cutsNote.Update(ctx, r.env.Notes, func(all *[]Cut) error {
		*all = change(*all)
		return nil
	})
}
