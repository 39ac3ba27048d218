package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A History is one timeline of the database. A backup normally contains a single timeline. A second
// one begins if an outdated file, such as an old copy or a restore of an earlier state, receives
// new writes. For example, if the backup ends at position 100 and you write to a file that was
// restored to position 80, the backup contains two timelines that differ from position 81 on.
//
// If the timeline that began last was written under a lease (see Options.Lease), a restore of the
// latest state uses it. Otherwise the restore fails with a [HistoriesError]. The end of an
// abandoned timeline stays restorable for 30 days, even if Options.KeepFor is shorter. If an older
// file is opened but not written to, the records that it lacks stay restorable for that long too.
type History struct {
	// Newest is the latest point in time of this timeline. To restore from this timeline, pass
	// [Restore] a Moment whose Generation field equals Newest.Generation.
	Newest Moment
	// Common is the point at which this timeline branched off. Common.Pos is the last position that
	// this timeline shares with another one. Common.Time is only a lower bound for the time of the
	// branch: it is the time of a log segment or full copy that was stored before the branch, or
	// zero if there is no such object.
	Common Moment
	// Records is the number of records that this timeline contains after Common.Pos. It can be less
	// than the difference between the positions, because the rescue of a corrupt file (package
	// salvage) may skip positions.
	Records uint64
}

// A HistoriesError reports that a restore is ambiguous, because several timelines (see [History])
// contain the requested point in time. It is returned in the field Why of a [MomentError]. To
// select a timeline, set Moment.Generation and restore again.
type HistoriesError struct {
	Histories []History // most recently started first
}

func (e *HistoriesError) Error() string {
	parts := make([]string, len(e.Histories))
	for i, h := range e.Histories {
		since := fmt.Sprintf("position %d", h.Common.Pos)
		if !h.Common.Time.IsZero() {
			since += fmt.Sprintf(", stored after %v", Moment{Time: h.Common.Time})
		}
		parts[i] = fmt.Sprintf("%v (records of its own: %d, since %s)", h.Newest, h.Records, since)
	}
	return fmt.Sprintf("the backup contains the timelines of several copies of the database; specify the generation to restore: %s", strings.Join(parts, "; "))
}

// A finder locates points in time in a catalog, and the objects that a restore of them needs.
type finder struct{ *continuous.Catalog }

func newFinder(ctx context.Context, c *continuous.Client) (*finder, error) {
	catalog, err := continuous.ReadCatalog(ctx, c)
	if err != nil {
		return nil, err
	}
	return &finder{catalog}, nil
}

// ambiguityError returns the error for a point in time that is in several timelines.
func (f *finder) ambiguityError(when Moment, ends []*continuous.Generation) *MomentError {
	why := &HistoriesError{}
	for _, end := range ends {
		h := History{Newest: *latestMoment(end, math.MaxUint64)}
		for _, other := range ends {
			if other != end {
				h.Common.Pos = max(h.Common.Pos, f.Common(end, other))
			}
		}
		h.Records = f.recordsAfter(end, h.Common.Pos)
		for _, g := range f.History(end) {
			if !slices.ContainsFunc(f.ErasOf(end), func(e engine.Era) bool { return e.ID == g.Opening }) {
				continue // It may be a copy that was opened after this timeline's own records.
			}
			if m := latestMoment(g, min(h.Common.Pos, f.sharedUpTo(g, end))); m != nil {
				h.Common.Time = m.Time
				break
			}
		}
		why.Histories = append(why.Histories, h)
	}
	return &MomentError{Wanted: when, Why: why}
}

// latestOfTimeline returns the latest point in time of the timeline that contains the
// destination to.
func (f *finder) latestOfTimeline(to destination) Moment {
	g := to.g
	ends := f.Histories()
	if slices.Contains(ends, g) {
		ends = nil
	}
	for _, end := range ends {
		if slices.Contains(f.History(end), g) && to.pos <= f.sharedUpTo(g, end) {
			return *latestMoment(end, math.MaxUint64)
		}
	}
	return *latestMoment(g, math.MaxUint64)
}

// latestCopyTime returns the time of the latest full copy from which the given change of g can be
// restored, or the zero time if there is none. The copy's manifest must be intact, and the log from
// the copy to that change must have no gap.
func (f *finder) latestCopyTime(ctx context.Context, g *continuous.Generation, change uint64) (time.Time, error) {
	for _, way := range f.routes(destination{g: g, change: change}) {
		if !way.complete() {
			continue
		}
		if s := f.Starts[g]; s != nil && s.Copied.Equal(way.copy.Time) {
			return s.Copied, nil
		}
		_, _, err := way.g.ReadCopy(ctx, f.Client, &way.copy)
		if err == nil {
			return way.copy.Time, nil
		}
		if !continuous.IsMissing(err) && !errors.Is(err, fs.ErrPermission) {
			return time.Time{}, err
		}
	}
	return time.Time{}, nil
}

// otherTimeline returns the latest Moment of a timeline that the new generation g does not
// continue, or nil if there is none.
func (f *finder) otherTimeline(g *continuous.Generation, s *continuous.StartHeader) *Moment {
	f.Starts[g] = s
	for _, end := range f.Histories() {
		if end.LastPos() > f.Common(end, g) {
			return latestMoment(end, math.MaxUint64)
		}
	}
	return nil
}
