package backup

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A routeReader prefetches the segments of a route and returns their changes in order. A segment
// may be corrupt, or may be gone because a running server has merged it into a longer one. The
// reader then looks for another segment with the same changes.
type routeReader struct {
	client   *continuous.Client
	way      *route
	ahead    *continuous.ReadAhead
	unusable map[string]bool // objects that are missing or corrupt
}

// readRoute starts to read the log of a route. Before the first request, it calls planned with the
// number of segments. After a nil error the caller must call stop.
func readRoute(ctx context.Context, c *continuous.Client, way *route, planned func(segments int) error) (*routeReader, error) {
	l := &routeReader{client: c, way: way, unusable: map[string]bool{}}
	var plan []continuous.PlacedSegment
	if len(way.log) > 0 {
		plan = l.plan(0, way.log[0].first)
	}
	if err := planned(len(plan)); err != nil {
		return nil, err
	}
	l.ahead = continuous.StartReadAhead(ctx, c, plan)
	return l, nil
}

func (r *routeReader) stop() { r.ahead.Stop() }

// plan returns the segments to read, in order, starting at change number next in stretch i of the
// route. The list stops at the end of the route or at the first missing change. If several segments
// contain a change, plan chooses the one that begins first, or the longest of those.
func (r *routeReader) plan(i int, next uint64) (plan []continuous.PlacedSegment) {
	for n, part := range r.way.log[i:] {
		if n > 0 {
			next = part.first
		}
		for _, s := range part.g.Log {
			if next > part.last || s.First > next {
				break
			}
			if s.Last < next {
				continue
			}
			if len(r.unusable) > 0 && r.unusable[part.g.Object(s.Name())] {
				continue
			}
			plan = append(plan, continuous.PlacedSegment{Generation: part.g, Segment: s})
			next = s.Last + 1
			if r.way.reached(s.Pos) {
				return plan
			}
		}
		if next <= part.last {
			break
		}
	}
	return plan
}

// read returns all changes of the segment that contains the given change, which is in stretch i of
// the route. The route must be read in order: change must be the route's first change that no
// earlier call has returned.
func (r *routeReader) read(ctx context.Context, i int, change uint64) ([]engine.Change, error) {
	g := r.way.log[i].g
	var missing error
	for {
		f := <-r.ahead.Results
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if f != nil {
			if !continuous.IsMissing(f.Err) {
				return f.Changes, f.Err
			}
			missing = f.Err
			r.unusable[g.Object(f.Name())] = true
		}
		plan := r.plan(i, change)
		if len(plan) == 0 {
			if err := g.Refresh(ctx, r.client); err != nil {
				return nil, err
			}
			plan = r.plan(i, change)
		}
		if len(plan) > 0 {
			r.stop()
			r.ahead = continuous.StartReadAhead(ctx, r.client, plan)
			continue
		}
		if missing == nil {
			missing = fmt.Errorf("%w: no log segment of generation %s contains change %d", engine.ErrCorrupt, g.Name, change)
		}
		return nil, missing
	}
}
