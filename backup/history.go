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
)

// A History is one timeline of the database. A backup normally contains a single history. A second
// one begins if an outdated file, such as an old copy or a restore of an earlier state, receives
// new writes. For example, if the backup ends at position 100 and you write to a file that was
// restored to position 80, the backup contains two histories that differ from position 81 on.
type History struct {
	// Newest is the latest point in time of this history. To restore from this history, pass
	// [Restore] a Moment whose Generation field equals Newest.Generation.
	Newest Moment
	// Common is the point at which this history branched off. Common.Pos is the last position that
	// this history shares with another one. Common.Time is only a lower bound for the time of the
	// branch: it is the time of a log segment or full copy that was stored before the branch, or
	// zero if there is no such object.
	Common Moment
	// Records is the number of records that this history contains after Common.Pos. It can be less
	// than the difference between the positions, because the rescue of a corrupt file (package
	// salvage) may skip positions.
	Records uint64
}

// A HistoriesError reports that a restore is ambiguous, because several histories (see [History])
// contain the requested point in time. It is returned in the field Why of a [MomentError]. To
// select a history, set Moment.Generation and restore again.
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
	return fmt.Sprintf("the backup contains the histories of several copies of the database; specify the generation to restore: %s", strings.Join(parts, "; "))
}

// A finder holds a listing of a backup's generations. It works out how they form histories, and
// locates points in time in them.
type finder struct {
	client *client
	all    []*generation
	starts map[*generation]*startHeader // nil if the start object is unreadable
	eras   map[*generation][]engine.Era
	edited map[*generation]bool // see findEdits
}

func newFinder(ctx context.Context, c *client) (*finder, error) {
	all, err := readCatalog(ctx, c)
	if err != nil {
		return nil, err
	}
	f := &finder{client: c, all: all, starts: map[*generation]*startHeader{}, eras: map[*generation][]engine.Era{}, edited: map[*generation]bool{}}
	starts := make([]*startHeader, len(all))
	err = inParallel(ctx, len(all), func(ctx context.Context, i int) error {
		s, err := all[i].readStart(ctx, c)
		if err == nil {
			starts[i] = &s
		}
		if isMissing(err) || errors.Is(err, engine.ErrNewer) {
			return nil
		}
		return err
	})
	for i, g := range all {
		f.starts[g] = starts[i]
	}
	if err != nil {
		return f, err
	}
	return f, f.findEdits(ctx)
}

func (f *finder) named(name string) *generation {
	if i := slices.IndexFunc(f.all, func(g *generation) bool { return g.name == name }); i >= 0 {
		return f.all[i]
	}
	return nil
}

// ofOpening returns the generation that belongs to the Open of the database that o describes. If
// the target does not contain that generation yet, an empty one is added to the finder.
func (f *finder) ofOpening(o *engine.Origin) *generation {
	for _, g := range slices.Backward(f.all) {
		if g.opening == o.Opening && (f.starts[g] != nil || g.last() > 0) {
			return g
		}
	}
	g, s := f.next(o)
	f.all, f.starts[g] = append(f.all, g), s
	return g
}

// next creates, in memory, the generation that begins with the Open that o describes. It also
// returns the generation's start object, with Follows unset.
func (f *finder) next(o *engine.Origin) (*generation, *startHeader) {
	number := uint64(1)
	for _, g := range f.all {
		number = max(number, g.number+1)
	}
	s := &startHeader{Object: objectFor + "start" + format, Store: fmt.Sprintf("%x", o.Store), Opening: o.Opening, Time: storedTime(time.Now()), Pos: o.Pos, Made: o.Made}
	if o.History != nil {
		s.eras = o.History.Eras
	}
	return &generation{name: generationName(number, o.Opening), number: number, opening: o.Opening}, s
}

// maxEras is the maximum number of eras that a database keeps.
const maxEras = 1000

// erasOf returns the eras of the database that wrote g. They include at least g's own era.
func (f *finder) erasOf(g *generation) []engine.Era {
	eras := f.eras[g]
	if eras != nil {
		return eras
	}
	if s := f.starts[g]; s == nil {
		eras = []engine.Era{{ID: g.opening}}
	} else if eras = s.eras; len(eras) == 0 {
		eras = f.linkedEras(g, s)
	} else {
		eras = append(f.lostEras(g, eras), eras...)
	}
	f.eras[g] = eras
	return eras
}

// linkedEras returns the eras of a generation written by release 0.1, which did not store them. It
// derives them, as far as possible, from the chain of generations that g continues.
func (f *finder) linkedEras(g *generation, s *startHeader) (eras []engine.Era) {
	own := engine.Era{ID: g.opening, After: s.Pos}
	if s.Follows != nil {
		if before := f.named(s.Follows.Generation); before != nil && before.number < g.number {
			eras = f.erasOf(before)
			eras = slices.Clone(eras[max(0, len(eras)+1-maxEras):])
			own.After = before.posAfter(s.Follows.Change)
		}
	}
	return append(eras, own)
}

// posAfter returns the position after the given change, which should be the last change of a
// segment. Otherwise it returns the generation's last position.
func (g *generation) posAfter(change uint64) uint64 {
	for i := range g.log {
		if g.log[i].last == change {
			return g.log[i].pos
		}
	}
	return g.pos()
}

// pos returns the generation's last position, or 0 if there is none.
func (g *generation) pos() uint64 {
	if m := g.latestMoment(math.MaxUint64); m != nil {
		return m.Pos
	}
	return 0
}

// common returns the last position up to which two generations have the same records.
func (f *finder) common(a, b *generation) uint64 {
	if !f.sameStore(a, b) {
		return 0
	}
	x, y := f.erasOf(a), f.erasOf(b)
	end := func(g *generation, eras []engine.Era, i int) uint64 {
		if i+1 < len(eras) {
			return eras[i+1].After
		}
		return max(g.pos(), eras[i].After)
	}
	at := make(map[uint64]int, len(y))
	for i := range y {
		at[y[i].ID] = i
	}
	for i := len(x) - 1; i >= 0; i-- {
		if j, ok := at[x[i].ID]; ok {
			return min(end(a, x, i), end(b, y, j))
		}
	}
	if a.number > b.number {
		a, b, x, y = b, a, y, x
	}
	return f.unrelated(a, b, x, y)
}

// unrelated is like common, for a generation a and a later one b that share no era. x and y are
// their eras.
func (f *finder) unrelated(a, b *generation, x, y []engine.Era) uint64 {
	switch s, t := f.starts[a], f.starts[b]; {
	case t == nil: // The start is corrupt. Assume a single history, as in most backups.
		return a.pos()
	case len(t.eras) == 0: // Release 0.1 wrote b. It continues a if its positions do.
		return min(a.pos(), y[len(y)-1].After)
	case s == nil || len(s.eras) == 0:
		return max(min(a.pos(), y[0].After), min(x[len(x)-1].After, y[len(y)-1].After))
	}
	return min(a.pos(), y[0].After) // nonzero only if more than maxEras eras lie in between
}

// histories returns the last generation of each history, the latest first.
func (f *finder) histories() []*generation { return f.endsOf(f.all) }

// endsOf returns the last generation of each history that the generations in all form. A generation
// is not the end of a history if another generation contains all its records. The exception is a
// generation in which an outdated file was later edited, for example by a purge; see findEdits.
func (f *finder) endsOf(all []*generation) (ends []*generation) {
	edited := map[*generation]bool{}
	for _, g := range slices.Backward(all) {
		if g.last() == 0 {
			continue
		}
		part := false
		ends = slices.DeleteFunc(ends, func(end *generation) bool {
			if part {
				return false
			}
			common := f.common(g, end)
			if part = g.pos() <= common; part && g.pos() == end.pos() && f.edited[g] {
				edited[end] = true
			}
			return !part && end.pos() <= common && !edited[end]
		})
		if !part {
			ends, edited[g] = append(ends, g), f.edited[g]
		}
	}
	return ends
}

// history returns the generations that hold states of one history, latest first. end is the last
// generation of that history.
//
// A generation is included even if the history shares only its starting state, and none of its
// records. It may be the only generation that holds that state.
func (f *finder) history(end *generation) (all []*generation) {
	for _, g := range slices.Backward(f.all) {
		if g.number > end.number || g.last() == 0 {
			continue
		}
		eras := f.erasOf(g)
		began := min(g.pos(), eras[len(eras)-1].After)
		if s := f.starts[g]; s != nil {
			began = min(began, s.Pos) // It is lower if Open repeated changes.
		}
		if g == end || began <= f.common(g, end) && f.sameStore(g, end) {
			all = append(all, g)
		}
	}
	return all
}

// ancestors is like history, but stricter. If one generation is known to continue another, it omits
// the generations that lie between those two, which were written by other copies of the database.
func (f *finder) ancestors(end *generation) []*generation {
	all := f.history(end)
	for g := end; f.starts[g] != nil && f.starts[g].Follows != nil; {
		before := f.named(f.starts[g].Follows.Generation)
		if before == nil || before.number >= g.number {
			break
		}
		all = slices.DeleteFunc(all, func(h *generation) bool { return h.number > before.number && h.number < g.number })
		g = before
	}
	return all
}

// sameStore reports whether two generations may have been written by the same database.
func (f *finder) sameStore(a, b *generation) bool {
	s, t := f.starts[a], f.starts[b]
	return s == nil || t == nil || s.Store == t.Store
}

// describe returns the error for a point in time that is in several histories.
func (f *finder) describe(when Moment, ends []*generation) *MomentError {
	why := &HistoriesError{}
	for _, end := range ends {
		h := History{Newest: *end.latestMoment(math.MaxUint64)}
		for _, other := range ends {
			if other != end {
				h.Common.Pos = max(h.Common.Pos, f.common(end, other))
			}
		}
		h.Records = f.recordsAfter(end, h.Common.Pos)
		for _, g := range f.history(end) {
			if !slices.ContainsFunc(f.erasOf(end), func(e engine.Era) bool { return e.ID == g.opening }) {
				continue // It may be a copy that was opened after this history's own records.
			}
			if m := g.latestMoment(min(h.Common.Pos, f.own(g, end))); m != nil {
				h.Common.Time = m.Time
				break
			}
		}
		why.Histories = append(why.Histories, h)
	}
	return &MomentError{Wanted: when, Why: why}
}

// latestOfHistory returns the latest point in time of the history that contains the restore target
// to.
func (f *finder) latestOfHistory(to target) Moment {
	g, ends := to.g, f.histories()
	if slices.Contains(ends, g) {
		ends = nil
	}
	for _, end := range ends {
		if slices.Contains(f.history(end), g) && to.pos <= f.own(g, end) {
			return *end.latestMoment(math.MaxUint64)
		}
	}
	return *g.latestMoment(math.MaxUint64)
}

// copied returns the time of the latest full copy from which the given change of g can be restored,
// or the zero time if there is none. The copy's manifest must be intact, and the log from the copy
// to that change must have no gap.
func (f *finder) copied(ctx context.Context, g *generation, change uint64) (time.Time, error) {
	for _, way := range f.routes(target{g: g, change: change}) {
		if !way.complete() {
			continue
		}
		if s := f.starts[g]; s != nil && s.Copied.Equal(way.copy.time) {
			return s.Copied, nil
		}
		_, _, err := way.g.readCopy(ctx, f.client, &way.copy)
		if err == nil {
			return way.copy.time, nil
		}
		if !isMissing(err) && !errors.Is(err, fs.ErrPermission) {
			return time.Time{}, err
		}
	}
	return time.Time{}, nil
}

// belongsTo reports whether the target is empty, or contains generations of the database with the
// ID store.
func (f *finder) belongsTo(store string) bool {
	empty := true
	for g, s := range f.starts {
		if s != nil && s.Store == store {
			return true
		}
		empty = empty && (s == nil || f.unused(g))
	}
	return empty
}

// otherHistory returns the latest Moment of a history that the new generation g does not continue,
// or nil if there is none.
func (f *finder) otherHistory(g *generation, s *startHeader) *Moment {
	f.starts[g] = s
	for _, end := range f.histories() {
		if end.pos() > f.common(end, g) {
			return end.latestMoment(math.MaxUint64)
		}
	}
	return nil
}
