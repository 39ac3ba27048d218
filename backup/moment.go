package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// Moment is a state of the database in a backup. In a call, zero fields are not compared: the zero Moment is the newest
// state, Moment{Time: t} the one after the last change that was stored not later than t, by the clock of its server, whatever time its records have, and Moment{Pos: p} the one after the record at position p.
type Moment struct {
	// Generation has it. In a call the moment is looked for in it, and in those that it continues; "" means the newest one that has
	// the moment, and a [HistoriesError] if there are several histories that do.
	Generation string
	Pos        uint64
	Time       time.Time
}

func (m Moment) String() string {
	var parts []string
	if m.Pos > 0 {
		parts = append(parts, fmt.Sprintf("position %d", m.Pos))
	}
	if !m.Time.IsZero() {
		parts = append(parts, m.Time.UTC().Format("2006-01-02 15:04:05.000 MST"))
	}
	if m.Generation != "" {
		parts = append(parts, "generation "+m.Generation)
	}
	if len(parts) == 0 {
		return "the newest moment"
	}
	return strings.Join(parts, ", ")
}

// MomentError means that a moment cannot be restored.
type MomentError struct {
	Wanted  Moment
	Why     error
	Nearest *Moment // the last moment before it that can be restored as far as is known; nil if there is none
	First   *Moment // if there is none before it: the first one after it
}

func (e *MomentError) Error() string {
	text := fmt.Sprintf("backup: %v cannot be restored: %v", e.Wanted, e.Why)
	if e.Nearest != nil {
		return fmt.Sprintf("%s: the nearest moment before is %v", text, *e.Nearest)
	}
	if e.First != nil {
		return fmt.Sprintf("%s: the first moment that it has is %v", text, *e.First)
	}
	return text
}

// Unwrap returns Why.
func (e *MomentError) Unwrap() error { return e.Why }

// errNoMoment is why a moment is not in a backup.
var errNoMoment = errors.New("the backup does not have it")

// stretch is a part of a log: the changes from first to last of a generation.
type stretch struct {
	g           *generation
	first, last uint64
}

// route is a way to a moment: a full copy, and the changes after it.
type route struct {
	g     *generation
	copy  full
	log   []stretch
	until uint64 // the position at which the changes end; 0 = after the last of them
}

// segments returns how many segments are read on the way. Those after its position are not, which have changes without records.
func (r *route) segments() (n int) {
	pos := r.copy.pos
	for _, s := range r.log {
		next := s.first
		for i := range s.g.log { // by their first changes
			if one := &s.g.log[i]; !r.reached(pos) && next <= s.last && one.first <= next && one.last >= next {
				n, next, pos = n+1, one.last+1, one.pos
			}
		}
	}
	return n
}

// reached reports whether the way ends at a position.
func (r *route) reached(pos uint64) bool { return r.until > 0 && pos >= r.until }

// target is the last change of a moment.
type target struct {
	g      *generation
	change uint64
	until  uint64
}

// find returns the last change of a moment. If several histories have the moment, and differ there, which of them is wanted is not known.
func (f *finder) find(ctx context.Context, when Moment) (to target, _ error) {
	ends := f.histories()
	if when.Generation != "" {
		ends = nil
		if g := f.named(when.Generation); g != nil {
			ends = []*generation{g}
		}
	}
	var found []target
	var having []*generation
	var refused error
	for _, end := range ends {
		one, err := f.findIn(ctx, end, when)
		if _, ok := errors.AsType[*MomentError](err); ok {
			refused = cmp.Or(refused, err)
			continue
		}
		if err != nil {
			return to, err
		}
		if when.Generation == "" && when.Pos == 0 && one.until > 0 { // this history began later: another one has the records of that time
			continue
		}
		if !slices.Contains(found, one) {
			found, having = append(found, one), append(having, end)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return to, f.describe(when, having)
	case refused != nil:
		return to, refused
	}
	return to, &MomentError{Wanted: when, Why: errNoMoment}
}

// findIn returns the last change of a moment in the history that leads to the end of a generation.
func (f *finder) findIn(ctx context.Context, end *generation, when Moment) (to target, err error) {
	switch {
	case when.Pos > 0:
		return f.findPos(end, when)
	case !when.Time.IsZero():
		return f.findTime(ctx, end, when, when.Time)
	case end.last() == 0: // it has nothing of its own yet
		return f.findTime(ctx, end, when, lastTime)
	}
	return target{g: end, change: end.last()}, nil
}

// own returns the last position that a generation has of the history that leads to the end of another one.
func (f *finder) own(g, end *generation) uint64 {
	if g == end {
		return math.MaxUint64
	}
	return f.common(g, end)
}

func (f *finder) findPos(end *generation, when Moment) (to target, _ error) {
	refused := &MomentError{Wanted: when, Why: errNoMoment}
	for _, g := range f.history(end) {
		if s := f.starts[g]; s != nil && s.Pos > when.Pos {
			continue
		}
		if change := g.atPos(when.Pos); change > 0 && f.own(g, end) >= when.Pos {
			one := target{g: g, change: change, until: when.Pos}
			if len(f.routes(one)) > 0 {
				return one, nil
			}
			to = cmp.Or(to, one) // its first full copy is later: the generation before may end at this position
		}
		if near := g.newest(min(when.Pos, f.own(g, end))); near != nil && (refused.Nearest == nil || near.Pos > refused.Nearest.Pos) {
			refused.Nearest = near
		}
	}
	if to.g != nil {
		return to, nil
	}
	return to, refused
}

// findTime is findIn for a time. Of the generations that had begun by then it takes the one with the most records: others are copies that were only looked at.
func (f *finder) findTime(ctx context.Context, end *generation, when Moment, until time.Time) (to target, _ error) {
	reached := uint64(0)
	for _, g := range f.history(end) {
		own := f.own(g, end)
		if to.change > 0 && min(g.pos(), own) <= reached {
			continue
		}
		change, pos, err := g.atTime(ctx, f.c, until)
		if err != nil {
			return to, err
		}
		one := target{g: g, change: change}
		if pos > own {
			one.change, one.until, pos = g.atPos(own), own, own
		} else {
			err = f.unsure(g, change, when)
		}
		if to.change > 0 && pos <= reached {
			continue
		}
		if err != nil {
			return to, err
		}
		if one.change > 0 {
			to, reached = one, pos
		}
	}
	if to.change == 0 {
		return to, &MomentError{Wanted: when, Why: errNoMoment}
	}
	return to, nil
}

// unsure returns an error if changes between the last one that was not later than a time, 0 if there is none, and that time may be missing.
func (f *finder) unsure(g *generation, change uint64, when Moment) error {
	if change > 0 {
		if change < g.last() && g.reach(change) == change {
			return &MomentError{Wanted: when, Why: errNoMoment, Nearest: g.until(change)}
		}
		return nil
	}
	if s := f.starts[g]; s != nil && s.Follows == nil && !s.Time.After(when.Time) {
		return &MomentError{Wanted: when, Why: errNoMoment}
	}
	return nil
}

// until returns the state after a change, or after the last one before it that a name has.
func (g *generation) until(change uint64) *Moment {
	part := *g
	part.log = slices.DeleteFunc(slices.Clone(g.log), func(s segment) bool { return s.last > change })
	part.copies = slices.DeleteFunc(slices.Clone(g.copies), func(c full) bool { return c.change > change })
	return part.newest(math.MaxUint64)
}

// newest returns the newest state of a generation up to a position, as far as the names say; nil if there is none.
func (g *generation) newest(upTo uint64) (m *Moment) {
	last := uint64(0)
	for _, s := range g.log {
		if s.last >= last && s.pos <= upTo {
			last, m = s.last, &Moment{g.name, s.pos, s.to}
		}
	}
	for _, c := range g.copies {
		if c.change >= last && c.pos <= upTo {
			last, m = c.change, &Moment{g.name, c.pos, c.time}
		}
	}
	return m
}

// newestWhole is newest without segments at the end that are damaged.
func (g *generation) newestWhole(ctx context.Context, c *client) *Moment {
	whole := *g
	whole.log = slices.Clone(g.log)
	slices.SortStableFunc(whole.log, func(a, b segment) int { return cmp.Compare(a.last, b.last) })
	for n := len(whole.log); n > 0; n-- {
		if _, _, err := g.readSegment(ctx, c, &whole.log[n-1]); err == nil {
			break
		}
		whole.log = whole.log[:n-1]
	}
	return whole.newest(math.MaxUint64)
}

// endsWith reports whether nothing was stored after the segment that begins with a change.
func (g *generation) endsWith(first uint64) bool {
	return !slices.ContainsFunc(g.log, func(s segment) bool { return s.first > first }) &&
		!slices.ContainsFunc(g.copies, func(c full) bool { return c.change >= first })
}

// atPos returns the first change after which the position was given, 0 if there is none; it may be a later one of the same segment.
func (g *generation) atPos(pos uint64) (change uint64) {
	for _, s := range g.log {
		if s.pos >= pos && (change == 0 || s.last < change) {
			change = s.last
		}
	}
	for _, c := range g.copies {
		if c.pos == pos && (change == 0 || c.change < change) {
			change = c.change
		}
	}
	return change
}

// atTime returns the last change that was not later than t, 0 if there is none, and the position after it.
func (g *generation) atTime(ctx context.Context, c *client, t time.Time) (change, pos uint64, err error) {
	for _, f := range g.copies {
		if !f.time.After(t) {
			change, pos = f.change, f.pos
		}
	}
	for _, s := range slices.Backward(g.log) {
		if s.from.After(t) || s.last <= change {
			continue
		}
		_, changes, err := g.readSegment(ctx, c, &s)
		if errors.Is(err, engine.ErrCorrupt) {
			return s.first, s.pos, nil // the restore reports it
		}
		if err != nil {
			return 0, 0, err
		}
		for _, one := range slices.Backward(changes) {
			if !one.Time.After(t) {
				if one.Number > change {
					change, pos = one.Number, one.Pos
				}
				return change, pos, nil
			}
		}
	}
	return change, pos, nil
}

// routes returns the ways to a moment, that from the newest full copy first.
func (f *finder) routes(to target) (routes []route) {
	var after []stretch
	for g, last := to.g, to.change; g != nil; {
		for _, c := range slices.Backward(g.copies) {
			if c.change > last || to.until > 0 && c.pos > to.until {
				continue
			}
			r := route{g: g, copy: c, until: to.until}
			if c.change < last {
				r.log = append(r.log, stretch{g, c.change + 1, last})
			}
			r.log = append(r.log, after...)
			routes = append(routes, r)
		}
		s := f.starts[g]
		if s == nil || s.Follows == nil {
			break
		}
		if s.Follows.First <= last {
			after = append([]stretch{{g, s.Follows.First, last}}, after...)
		}
		before := f.named(s.Follows.Generation)
		if before != nil && before.number >= g.number {
			break
		}
		g, last = before, s.Follows.Change
	}
	return routes
}
