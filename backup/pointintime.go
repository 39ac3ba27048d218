package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A destination is where a restore stops: it identifies the last change to restore.
type destination struct {
	g      *continuous.Generation
	change uint64
	pos    uint64 // the position of the restored state
	until  uint64 // if not 0, stop after the write that took this position
	parted bool   // g had already diverged by the requested time; this is the last shared state
}

// find returns the last change that must be restored to reach the point in time when. If the backup
// has several timelines and their states at that point differ, find fails, even if only one of
// those states can be restored.
func (f *finder) find(ctx context.Context, when Moment) (to destination, _ error) {
	ends := f.Histories()
	if when == (Moment{}) {
		ends = f.currentEnds()
	}
	if when.Generation != "" {
		ends = nil
		if g := f.Named(when.Generation); g != nil {
			ends = []*continuous.Generation{g}
		}
	}
	var found []destination
	var having, lacking []*continuous.Generation
	var refused error
	for _, end := range ends {
		one, err := f.findIn(ctx, end, when)
		if e, ok := errors.AsType[*MomentError](err); ok {
			refused = cmp.Or(refused, err)
			// The timeline may contain the point in time although it cannot be restored.
			reachesPos := when.Pos > 0 && when.Pos <= end.LastPos()
			if e.Why != errNoMoment || reachesPos {
				lacking = append(lacking, end)
			}
			continue
		}
		if err != nil {
			return to, err
		}
		if when.Generation == "" && one.parted { // This timeline diverged only after the requested time.
			continue
		}
		if !slices.ContainsFunc(found, func(other destination) bool { return f.sameState(one, other) }) {
			found = append(found, one)
			having = append(having, end)
		}
	}
	if len(found) == 0 {
		return to, cmp.Or[error](refused, &MomentError{Wanted: when, Why: errNoMoment})
	}
	for _, end := range lacking {
		if when.Pos == 0 || f.Common(found[0].g, end) < when.Pos {
			having = append(having, end)
		}
	}
	if len(having) > 1 {
		ends = slices.DeleteFunc(ends, func(end *continuous.Generation) bool { return !slices.Contains(having, end) })
		return to, f.ambiguityError(when, ends)
	}
	return found[0], nil
}

// sameState reports whether two destinations are the same state.
func (f *finder) sameState(a, b destination) bool {
	if a == b {
		return true
	}
	stopAtSamePos := a.until > 0 && a.until == b.until
	return stopAtSamePos && f.Common(a.g, b.g) >= a.until
}

// findIn is like find, but searches only the timeline that ends with the generation end.
func (f *finder) findIn(ctx context.Context, end *continuous.Generation, when Moment) (to destination, err error) {
	switch {
	case when.Pos > 0 && !when.Time.IsZero():
		return f.findBoth(ctx, end, when)
	case when.Pos > 0:
		return f.findPos(end, when)
	case !when.Time.IsZero():
		return f.findTime(ctx, end, when, when.Time)
	case end.Last() == 0: // The generation has no changes of its own yet.
		return f.findTime(ctx, end, when, continuous.LastTime)
	}
	return destination{g: end, change: end.Last(), pos: end.LastPos()}, nil
}

// sharedUpTo returns the last position up to which the records of g are part of the timeline that
// ends with the generation end. If g is end, there is no limit, and sharedUpTo returns
// math.MaxUint64.
func (f *finder) sharedUpTo(g, end *continuous.Generation) uint64 {
	if g == end {
		return math.MaxUint64
	}
	return f.Common(g, end)
}

// findPos implements findIn for a Moment that has only a position. If the database was reopened at
// that position, several generations contain it. findPos then prefers a generation that reaches the
// position by replaying the log over one that only has a full copy at the position.
func (f *finder) findPos(end *continuous.Generation, when Moment) (to destination, _ error) {
	refused := &MomentError{Wanted: when, Why: errNoMoment}
	best := -1
	for _, g := range f.History(end) {
		s := f.Starts[g]
		if s != nil && s.Pos > when.Pos {
			continue
		}
		if change := g.AtPos(when.Pos); change > 0 && f.sharedUpTo(g, end) >= when.Pos {
			one := destination{g: g, change: change, pos: when.Pos, until: when.Pos}
			rank := 0
			switch routes := f.routes(one); {
			case len(routes) == 0:
			case !routes[0].direct():
				return one, nil
			case s == nil || s.Pos < when.Pos: // g wrote the record, so its copies know whether an edit followed.
				rank = 2
			default:
				rank = 1
			}
			if rank > best {
				to = one
				best = rank
			}
		}
		near := latestMoment(g, min(when.Pos, f.sharedUpTo(g, end)))
		if near == nil {
			continue
		}
		if refused.Nearest == nil || near.Pos > refused.Nearest.Pos {
			refused.Nearest = near
		}
	}
	if to.g != nil {
		return to, nil
	}
	return to, refused
}

// findBoth implements findIn for a Moment that has both a position and a time. Several states can
// share a position, because edits add no record. findBoth selects the last of them that is not
// later than the time. If all of them are later, it selects the first.
func (f *finder) findBoth(ctx context.Context, end *continuous.Generation, when Moment) (destination, error) {
	for _, g := range f.Ancestors(end) {
		s := f.Starts[g]
		beginsLater := s != nil && s.Pos > when.Pos
		if beginsLater || min(g.LastPos(), f.sharedUpTo(g, end)) < when.Pos {
			continue
		}
		if change := changeNamed(g, when); change > 0 {
			return f.limitToTimeline(destination{g: g, change: change, pos: when.Pos}, end), nil
		}
		one, err := destinationAt(ctx, f.Client, g, when, when.Time, when.Pos)
		found := one.change > 0 && one.pos == when.Pos
		if err != nil || found {
			return f.limitToTimeline(one, end), err
		}
	}
	return f.findPos(end, when)
}

// changeNamed looks for a full copy or segment whose object name contains exactly the position and
// time in when. It returns the number of that object's last change, or 0 if there is no such
// object.
func changeNamed(g *continuous.Generation, when Moment) (change uint64) {
	for _, c := range g.Copies {
		if c.Pos == when.Pos && c.Time.Equal(when.Time) {
			change = max(change, c.Change)
		}
	}
	for _, s := range g.Log {
		if s.Pos == when.Pos && s.To.Equal(when.Time) {
			change = max(change, s.Last)
		}
	}
	return change
}

// findTime implements findIn for the time t. Among the generations that had begun by t, it selects
// the one with the most records, and the latest one if there is a tie. A later generation with
// fewer records comes from an outdated copy of the file that was opened but only read.
func (f *finder) findTime(ctx context.Context, end *continuous.Generation, when Moment, t time.Time) (to destination, _ error) {
	// better reports whether a state at position pos should replace the best one so far.
	better := func(pos uint64) bool {
		if to.g == nil || pos > to.pos {
			return true
		}
		// A tie replaces only a last shared state that cannot be restored.
		return pos == to.pos && to.parted && len(f.routes(to)) == 0
	}
	parted := false
	for _, g := range f.Ancestors(end) {
		own := f.sharedUpTo(g, end)
		if !better(min(g.LastPos(), own)) {
			continue
		}
		one, err := destinationAt(ctx, f.Client, g, when, t, math.MaxUint64)
		if err == nil && one.pos > own {
			one, err = lastShared(ctx, f.Client, g, when, t, own)
		} else if err == nil && better(one.pos) {
			err = f.checkNoGap(g, one.change, when)
		}
		if err != nil {
			return to, err
		}
		if one.change > 0 && better(one.pos) {
			stillParted := parted && one.pos == to.pos
			parted = one.parted || stillParted
			to = f.limitToTimeline(one, end)
		}
	}
	if to.g == nil {
		return to, &MomentError{Wanted: when, Why: errNoMoment}
	}
	to.parted = parted
	if last := latestMoment(to.g, math.MaxUint64); !when.Time.After(last.Time) {
		return to, nil
	}
	// The time is after the end of the generation, so changes may be missing in between.
	if f.lacksNextRecord(to, end) || f.prunedBetween(to.g, end, t) {
		return to, &MomentError{Wanted: when, Why: errGap, Nearest: latestMoment(to.g, to.pos)}
	}
	return to, nil
}

// lastShared returns the last state of g at position own, which is the last position that g shares
// with the requested timeline. The caller has established that g went beyond that position at or
// before time t.
func lastShared(ctx context.Context, c *continuous.Client, g *continuous.Generation, when Moment, t time.Time, own uint64) (destination, error) {
	to, err := destinationAt(ctx, c, g, when, t, own)
	if err == nil && to.pos != own { // The timelines diverge in the middle of a change.
		to = destination{g: g, change: cmp.Or(g.AtPos(own), g.Last()), pos: own, until: own}
	}
	to.parted = true
	return to, err
}

// checkNoGap returns an error if the state at the requested time is uncertain, because g's log may
// lack changes just before that time. change is the last change of g that was found before that
// time, or 0 if none was found.
func (f *finder) checkNoGap(g *continuous.Generation, change uint64, when Moment) error {
	if change > 0 {
		if change < g.Last() && g.Reach(change) == change {
			return &MomentError{Wanted: when, Why: errGap, Nearest: momentAfter(g, change)}
		}
		return nil
	}
	s := f.Starts[g]
	if s == nil || s.Time.After(when.Time) {
		return nil
	}
	logBeginsAtLink := s.Follows != nil && g.Reach(s.Follows.First-1) >= s.Follows.First
	if !logBeginsAtLink {
		return &MomentError{Wanted: when, Why: errGap}
	}
	return nil
}

// lacksNextRecord reports whether the record that follows the destination was never backed up. That
// happens if the server that wrote the record ran without a backup, or crashed before the upload.
// The time of that record is then unknown, so the destination may not be the state at a later time.
//
// Positions that a salvage skipped (see positionJump) look like missing records. They are ignored
// if the jump starts exactly at the destination, and the era before the jump was backed up as far
// as the destination. The salvaged file and the backup then ended with the same record.
func (f *finder) lacksNextRecord(to destination, end *continuous.Generation) bool {
	eras := f.ErasOf(end)
	pos := to.pos
	for i, e := range eras[:len(eras)-1] {
		next := eras[i+1].After
		if next <= max(e.After, pos) {
			continue
		}
		reached := func(pos uint64) bool {
			return slices.ContainsFunc(f.All, func(g *continuous.Generation) bool { return g.Opening == e.ID && g.LastPos() >= pos })
		}
		if reached(pos + 1) {
			return false
		}
		if next != pos+positionJump || !reached(pos) {
			return true
		}
		pos = next
	}
	return false
}

// prunedBetween reports whether a generation between g and end has been removed from the backup,
// and may have begun at or before time t.
func (f *finder) prunedBetween(g, end *continuous.Generation, t time.Time) bool {
	number := g.Number
	for _, next := range f.All {
		if next.Number <= g.Number || next.Number > end.Number {
			continue
		}
		if next.Number > number+1 {
			return true
		}
		if s := f.Starts[next]; s != nil && s.Time.After(t) {
			break
		}
		number = next.Number
	}
	return false
}

// momentAfter returns the Moment right after the given change. Object names give the position and
// time of only some changes. If the given change is not one of them, momentAfter uses the latest
// earlier change that is.
func momentAfter(g *continuous.Generation, change uint64) *Moment {
	part := *g
	part.Log = slices.DeleteFunc(slices.Clone(g.Log), func(s continuous.Segment) bool { return s.Last > change })
	part.Copies = slices.DeleteFunc(slices.Clone(g.Copies), func(c continuous.FullCopy) bool { return c.Change > change })
	return latestMoment(&part, math.MaxUint64)
}

// latestMoment returns the latest Moment of g whose position is at most upTo, or nil if there is
// none.
func latestMoment(g *continuous.Generation, upTo uint64) *Moment { return (*Moment)(g.Latest(upTo)) }

// latestIntactMoment is like latestMoment, but ignores unreadable segments at the end of the log.
func latestIntactMoment(ctx context.Context, c *continuous.Client, g *continuous.Generation) (*Moment, error) {
	intact := *g
	intact.Log = slices.Clone(g.Log)
	slices.SortStableFunc(intact.Log, func(a, b continuous.Segment) int { return cmp.Compare(a.Last, b.Last) })
	for n := len(intact.Log); n > 0; n-- {
		_, _, err := g.ReadSegment(ctx, c, &intact.Log[n-1])
		if err == nil {
			break
		}
		if !continuous.IsUnreadable(err) {
			return nil, err
		}
		intact.Log = intact.Log[:n-1]
	}
	return latestMoment(&intact, math.MaxUint64), nil
}

// destinationAt returns a destination for the last change of g that was committed at or before t
// and whose position is at most upTo. If there is no such change, the destination's change field is
// 0.
func destinationAt(ctx context.Context, c *continuous.Client, g *continuous.Generation, when Moment, t time.Time, upTo uint64) (destination, error) {
	to := destination{g: g}
	for _, f := range g.Copies {
		if !f.Time.After(t) && f.Pos <= upTo {
			to.change, to.pos = f.Change, f.Pos
		}
	}
	beyond := uint64(math.MaxUint64) // a change that is known to go beyond upTo
	for _, s := range g.Log {
		if s.Pos > upTo {
			beyond = min(beyond, s.Last)
		}
	}
	for _, s := range slices.Backward(g.Log) {
		if s.From.After(t) || s.Last <= to.change || s.First >= beyond {
			continue
		}
		if !s.To.After(t) && s.Pos <= upTo {
			to.change, to.pos = s.Last, s.Pos
			continue
		}
		changes, err := g.ReadFrom(ctx, c, s.First)
		if errors.Is(err, engine.ErrCorrupt) {
			return to, &MomentError{Wanted: when, Why: err, Nearest: momentAfter(g, max(to.change, s.First-1))}
		}
		if err != nil {
			return to, err
		}
		for _, one := range changes {
			if !one.Time.After(t) && one.Pos <= upTo && one.Number > to.change {
				to.change, to.pos = one.Number, one.Pos
			}
		}
	}
	return to, nil
}
