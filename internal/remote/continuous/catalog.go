package continuous

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// A Catalog holds a listing of a backup's generations, and works out how they form timelines.
type Catalog struct {
	Client *Client
	All    []*Generation
	Starts map[*Generation]*StartHeader // nil if the start object is unreadable
	eras   map[*Generation][]engine.Era
	edited map[*Generation]bool // see findEdits
}

// NewCatalog returns a catalog of the given generations, without their start objects.
func NewCatalog(client *Client, all []*Generation) *Catalog {
	return &Catalog{Client: client, All: all, Starts: map[*Generation]*StartHeader{}, eras: map[*Generation][]engine.Era{}, edited: map[*Generation]bool{}}
}

// ReadCatalog lists the generations in a target, and reads their start objects.
func ReadCatalog(ctx context.Context, client *Client) (*Catalog, error) {
	all, err := ListGenerations(ctx, client)
	if err != nil {
		return nil, err
	}
	c := NewCatalog(client, all)
	starts := make([]*StartHeader, len(all))
	err = parallel.Each(ctx, Concurrency, len(all), func(ctx context.Context, i int) error {
		s, err := all[i].ReadStart(ctx, client)
		if err == nil {
			starts[i] = &s
		}
		if IsMissing(err) || errors.Is(err, engine.ErrNewer) {
			return nil
		}
		return err
	})
	for i, g := range all {
		c.Starts[g] = starts[i]
	}
	if err != nil {
		return c, err
	}
	return c, c.findEdits(ctx)
}

// Named returns the generation with the given name, or nil.
func (c *Catalog) Named(name string) *Generation {
	if i := slices.IndexFunc(c.All, func(g *Generation) bool { return g.Name == name }); i >= 0 {
		return c.All[i]
	}
	return nil
}

// OfOpening returns the generation that belongs to the Open of the database that o describes. If
// the target does not contain that generation yet, an empty one is added to the catalog.
func (c *Catalog) OfOpening(o *engine.Origin) *Generation {
	for _, g := range slices.Backward(c.All) {
		if g.Opening != o.Opening {
			continue
		}
		if c.Starts[g] != nil || g.Last() > 0 {
			return g
		}
	}
	g, s := c.Next(o)
	c.All = append(c.All, g)
	c.Starts[g] = s
	return g
}

// Next creates, in memory, the generation that begins with the Open that o describes. It also
// returns the generation's start object, with Follows unset.
func (c *Catalog) Next(o *engine.Origin) (*Generation, *StartHeader) {
	number := uint64(1)
	for _, g := range c.All {
		number = max(number, g.Number+1)
	}
	s := &StartHeader{
		Object:  ObjectPrefix + "start" + Format1,
		Store:   fmt.Sprintf("%x", o.Store),
		Opening: o.Opening,
		Time:    StoredTime(time.Now()),
		Pos:     o.Pos,
		Made:    o.Made,
	}
	if o.History != nil {
		s.Eras = o.History.Eras
	}
	return &Generation{Name: GenerationName(number, o.Opening), Number: number, Opening: o.Opening}, s
}

// maxEras is the maximum number of eras that a database keeps.
const maxEras = 1000

// ErasOf returns the eras of the database that wrote g. They include at least g's own era.
func (c *Catalog) ErasOf(g *Generation) []engine.Era {
	eras := c.eras[g]
	if eras != nil {
		return eras
	}
	switch s := c.Starts[g]; {
	case s == nil:
		eras = []engine.Era{{ID: g.Opening}}
	case len(s.Eras) == 0:
		eras = c.linkedEras(g, s)
	default:
		eras = append(c.lostEras(g, s.Eras), s.Eras...)
	}
	c.eras[g] = eras
	return eras
}

// linkedEras returns the eras of a generation written by release 0.1, which did not store them. It
// derives them, as far as possible, from the chain of generations that g continues.
func (c *Catalog) linkedEras(g *Generation, s *StartHeader) (eras []engine.Era) {
	own := engine.Era{ID: g.Opening, After: s.Pos}
	if s.Follows != nil {
		if before := c.Named(s.Follows.Generation); before != nil && before.Number < g.Number {
			eras = c.ErasOf(before)
			eras = slices.Clone(eras[max(0, len(eras)+1-maxEras):])
			own.After = before.posAfter(s.Follows.Change)
		}
	}
	return append(eras, own)
}

// lostEras reconstructs the earlier eras of generation g if a salvage has lost the file's list of
// eras. eras is the list that g has now. The earlier eras are taken from the last generation before
// the salvage, on the assumption that the file that was salvaged wrote that generation.
func (c *Catalog) lostEras(g *Generation, eras []engine.Era) []engine.Era {
	if eras[0].After == 0 || len(eras) >= maxEras {
		return nil
	}
	for _, older := range slices.Backward(c.All) {
		if older.Number >= g.Number || older.Last() == 0 || !c.SalvagedSince(older, g) {
			continue
		}
		return slices.DeleteFunc(slices.Clone(c.ErasOf(older)), func(e engine.Era) bool { return e.After >= eras[0].After })
	}
	return nil
}

// SalvagedSince reports whether the database file was salvaged between the generations older and g.
// Any other creation time counts, because a salvage that has lost the old time takes the clock's,
// which may be behind.
func (c *Catalog) SalvagedSince(older, g *Generation) bool {
	s, t := c.Starts[older], c.Starts[g]
	switch {
	case s == nil || t == nil || s.Store != t.Store || t.Made.IsZero():
		return false
	case s.Made.IsZero():
		return t.Made.After(s.Time)
	}
	return !t.Made.Equal(s.Made)
}

// Common returns the last position up to which two generations have the same records.
func (c *Catalog) Common(a, b *Generation) uint64 {
	if !c.SameStore(a, b) {
		return 0
	}
	x, y := c.ErasOf(a), c.ErasOf(b)
	end := func(g *Generation, eras []engine.Era, i int) uint64 {
		if i+1 < len(eras) {
			return eras[i+1].After
		}
		return max(g.LastPos(), eras[i].After)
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
	if a.Number > b.Number {
		return c.commonWithoutEra(b, a, y, x)
	}
	return c.commonWithoutEra(a, b, x, y)
}

// commonWithoutEra is like Common, for a generation a and a later one b that share no era. x and y
// are their eras.
func (c *Catalog) commonWithoutEra(a, b *Generation, x, y []engine.Era) uint64 {
	switch s, t := c.Starts[a], c.Starts[b]; {
	case t == nil: // The start is corrupt. Assume a single timeline, as in most backups.
		return a.LastPos()
	case len(t.Eras) == 0: // Release 0.1 wrote b. It continues a if its positions do.
		return min(a.LastPos(), y[len(y)-1].After)
	case s == nil || len(s.Eras) == 0:
		beforeErasOfB := min(a.LastPos(), y[0].After)
		beforeBothBegan := min(x[len(x)-1].After, y[len(y)-1].After)
		return max(beforeErasOfB, beforeBothBegan)
	}
	return min(a.LastPos(), y[0].After) // nonzero only if more than maxEras eras lie in between
}

// Histories returns the last generation of each timeline, the latest first.
func (c *Catalog) Histories() []*Generation { return c.EndsOf(c.All) }

// EndsOf returns the last generation of each timeline that the generations in all form. A
// generation is not the end of a timeline if another generation contains all its records. The
// exception is a generation in which an outdated file was later edited, for example by a purge; see
// findEdits.
func (c *Catalog) EndsOf(all []*Generation) (ends []*Generation) {
	edited := map[*Generation]bool{}
	for _, g := range slices.Backward(all) {
		if g.Last() == 0 {
			continue
		}
		// Look for an end that has all records of g, and on the way remove those that g supersedes.
		contained := false
		ends = slices.DeleteFunc(ends, func(end *Generation) bool {
			if contained {
				return false
			}
			common := c.Common(g, end)
			contained = g.LastPos() <= common
			if contained {
				if g.LastPos() == end.LastPos() && c.edited[g] {
					edited[end] = true
				}
				return false
			}
			return end.LastPos() <= common && !edited[end]
		})
		if !contained {
			ends = append(ends, g)
			edited[g] = c.edited[g]
		}
	}
	return ends
}

// History returns the generations that hold states of one timeline, latest first. end is the last
// generation of that timeline.
//
// A generation is included even if the timeline shares only its starting state, and none of its
// records. It may be the only generation that holds that state.
func (c *Catalog) History(end *Generation) (all []*Generation) {
	for _, g := range slices.Backward(c.All) {
		if g.Number > end.Number || g.Last() == 0 {
			continue
		}
		if g == end {
			all = append(all, g)
			continue
		}
		beganInTimeline := c.startPos(g) <= c.Common(g, end)
		if beganInTimeline && c.SameStore(g, end) {
			all = append(all, g)
		}
	}
	return all
}

// Ancestors is like History, but stricter. If one generation is known to continue another, it omits
// the generations that lie between those two, which were written by other copies of the database.
func (c *Catalog) Ancestors(end *Generation) []*Generation {
	all := c.History(end)
	for g := end; g != nil; {
		before := ParseGeneration(c.Starts[g].Before()) // It may have been pruned.
		if before == nil || before.Number >= g.Number {
			break
		}
		all = slices.DeleteFunc(all, func(h *Generation) bool { return h.Number > before.Number && h.Number < g.Number })
		g = c.Named(before.Name)
	}
	return all
}

// startPos returns the position of the state with which g began.
func (c *Catalog) startPos(g *Generation) uint64 {
	eras := c.ErasOf(g)
	ownEra := eras[len(eras)-1]
	pos := min(g.LastPos(), ownEra.After)
	if s := c.Starts[g]; s != nil {
		pos = min(pos, s.Pos) // It is lower if Open repeated changes from the file's journal.
	}
	return pos
}

// SameStore reports whether two generations may have been written by the same database.
func (c *Catalog) SameStore(a, b *Generation) bool {
	s, t := c.Starts[a], c.Starts[b]
	return s == nil || t == nil || s.Store == t.Store
}

// BelongsTo reports whether the target is empty, or contains generations of the database with the
// ID store.
func (c *Catalog) BelongsTo(store string) bool {
	empty := true
	for g, s := range c.Starts {
		if s != nil && s.Store == store {
			return true
		}
		if empty && s != nil {
			empty = c.Unused(g)
		}
	}
	return empty
}

// Unused reports whether a generation belongs to a new database that stopped before it had stored a
// record or a full copy.
func (c *Catalog) Unused(g *Generation) bool {
	s := c.Starts[g]
	if s == nil {
		return false
	}
	hasCopy := !s.Copied.IsZero() || len(g.Copies) > 0
	if hasCopy || s.Pos > 0 || g.LastPos() > 0 {
		return false
	}
	return !slices.ContainsFunc(s.Eras, func(e engine.Era) bool { return e.After > 0 }) // s.Pos excludes the journal.
}
