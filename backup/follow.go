package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// findLink determines whether a database that has just been opened, as described by o, continues
// the generation g. If so, it returns the link to the change of g at which it continues. It returns
// nil if changes may be missing in between, and an error if a later attempt may find out.
func findLink(ctx context.Context, c *continuous.Client, g *continuous.Generation, o *engine.Origin) (l *continuous.Link, err error) {
	if o.Restored > 0 {
		l = linkAfterRestore(g, o.Restored)
	} else {
		l, err = linkAfterRestart(ctx, c, g, o)
	}
	if l != nil && o.Logged {
		l.Next = o.LSN + l.First
	}
	return l, err
}

// linkAfterRestart implements findLink for the file that wrote g and has now been reopened. The
// file's journal must still contain every group after the last one that g has stored; otherwise the
// result is nil.
func linkAfterRestart(ctx context.Context, c *continuous.Client, g *continuous.Generation, o *engine.Origin) (*continuous.Link, error) {
	end, err := lastLogged(ctx, c, g)
	if err != nil || end == nil {
		return nil, unlessUnreadable(err)
	}
	if end.lsn < o.LSN || end.lsn-o.LSN > o.Repeated {
		return nil, nil
	}
	return &continuous.Link{Generation: g.Name, Change: end.change, First: end.lsn - o.LSN + 1}, nil
}

// A logEnd is the last change that a generation has stored, and the LSN of the latest group at that
// point.
type logEnd struct{ change, lsn uint64 }

// lastLogged returns the end of g, or nil if g was written without a journal.
func lastLogged(ctx context.Context, c *continuous.Client, g *continuous.Generation) (*logEnd, error) {
	log := slices.Clone(g.Log)
	slices.SortFunc(log, func(a, b continuous.Segment) int { return cmp.Compare(b.Last, a.Last) })
	// If nothing followed the last full copy, the log up to it may have been pruned or dropped.
	n := len(g.Copies)
	logEndsBefore := func(change uint64) bool { return len(log) == 0 || log[0].Last < change }
	if n > 0 && logEndsBefore(g.Copies[n-1].Change) {
		h, _, err := g.ReadCopy(ctx, c, &g.Copies[n-1])
		if continuous.UnlessMissing(err) != nil {
			return nil, err
		}
		if err == nil && h.LSN > 0 {
			return &logEnd{h.Change, h.LSN}, nil
		}
	}
	var last uint64
	for i := range log {
		h, _, err := g.ReadSegment(ctx, c, &log[i])
		if errors.Is(err, continuous.ErrIncomplete) { // The process was killed while storing it.
			continue
		}
		if err != nil {
			return nil, err
		}
		if h.LSN > 0 {
			return &logEnd{h.Last, h.LSN}, nil
		}
		last = h.Last
		break
	}
	// The process stored no group, or had no journal. Only its start can tell which.
	s, err := g.ReadStart(ctx, c)
	if err != nil || s.Follows == nil || s.Follows.Next == 0 {
		return nil, err
	}
	return &logEnd{max(last, s.Follows.First-1), s.Follows.Next - 1}, nil
}

// unlessUnreadable returns the error with which a start fails after an error of lastLogged. It is
// nil if a retry cannot help, so that the generation begins with a full copy instead.
func unlessUnreadable(err error) error {
	if err == nil || continuous.IsUnreadable(err) {
		return nil
	}
	return fmt.Errorf("%w: %w", errLogEnd, err)
}

var errLogEnd = errors.New("cannot read where the previous run's log ends")

// linkAfterRestore implements findLink for a file that was restored to the given change of g. It
// does not matter if g has later segments, because a restore switches to the new generation at the
// link. But if g has a later full copy, the result is nil. The server that writes g is then
// probably still running, and may prune the older copy that the link depends on.
func linkAfterRestore(g *continuous.Generation, change uint64) *continuous.Link {
	n := len(g.Copies)
	hasLaterCopy := n > 0 && g.Copies[n-1].Change > change
	if change > g.Last() || hasLaterCopy {
		return nil
	}
	return &continuous.Link{Generation: g.Name, Change: change, First: 1}
}

// followedCopy returns a set with the name of the full copy that the last generation is restored
// from, so that a prune keeps that copy. The set is empty if the generation continues no other, or
// began more than age before now.
//
// A prune already keeps the copies that the end of each timeline needs. But the last generation
// does not count as such an end if it has no records of its own, and the generation that it
// continues has since received more segments.
func (f *finder) followedCopy(now time.Time, age time.Duration) map[string]bool {
	g := f.All[len(f.All)-1]
	routes := f.routes(destination{g: g, change: g.Last()})
	s := f.Starts[g]
	continuesAnother := s != nil && s.Follows != nil
	if !continuesAnother || len(routes) == 0 || now.Sub(s.Time) > age {
		return map[string]bool{}
	}
	return map[string]bool{routes[0].g.Object(routes[0].copy.Name()): true}
}

// branchChange returns the change of generation g at which a timeline branched off from g. end is
// the last generation of that timeline. Later changes of g do not belong to the timeline.
//
// branchChange returns 0 if no generation of the timeline continues g. It also returns 0 if the one
// that continues g began by repeating later records of g, which Open delivered again from the
// journal.
func (f *finder) branchChange(g, end *continuous.Generation) uint64 {
	for next := end; next != nil && next.Number > g.Number; {
		s := f.Starts[next]
		if s == nil || s.Follows == nil {
			break
		}
		if s.Follows.Generation == g.Name {
			eras := f.ErasOf(next)
			repeatedNothing := s.Follows.First == 1 && eras[len(eras)-1].After == s.Pos
			if repeatedNothing {
				return s.Follows.Change
			}
			break
		}
		before := f.Named(s.Follows.Generation)
		if before != nil && before.Number >= next.Number {
			break
		}
		next = before
	}
	return 0
}

// limitToTimeline keeps a destination within the timeline whose last generation is end. That
// timeline may have branched off from to.g, which then received more segments. If to.change lies
// after the branch, limitToTimeline returns the point of the branch (see branchChange). Otherwise
// it returns the destination unchanged.
func (f *finder) limitToTimeline(to destination, end *continuous.Generation) destination {
	if left := f.branchChange(to.g, end); left > 0 && to.change > left {
		return destination{g: to.g, change: left, pos: min(to.pos, f.sharedUpTo(to.g, end)), parted: to.parted}
	}
	return to
}
