package backup

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// A stretch is a range of consecutive changes, numbered first to last, in the log of generation g.
type stretch struct {
	g           *continuous.Generation
	first, last uint64
}

// A route is a way to restore a point in time: a full copy and the changes after it.
type route struct {
	g     *continuous.Generation
	copy  continuous.FullCopy
	log   []stretch
	until uint64 // the position at which to stop; 0 means after the last change
}

// complete reports whether the backup has a segment for every change of the route. It looks only at
// the names of the segments, and does not read them.
func (r *route) complete() bool {
	return !slices.ContainsFunc(r.log, func(s stretch) bool { return s.g.Reach(s.first-1) < s.last })
}

// reached reports whether pos is at or beyond the position at which the route stops.
func (r *route) reached(pos uint64) bool { return r.until > 0 && pos >= r.until }

// direct reports whether the route's full copy was made at exactly the requested position, so that
// no log has to be replayed. Such a copy has the requested state only if no edit, such as a purge,
// followed its last record (see continuous.TailRecord).
func (r *route) direct() bool { return r.until > 0 && r.copy.Pos == r.until }

// routes returns the routes by which a destination can be restored, starting with the route from
// the latest full copy. Direct routes (see route.direct) come last, because their copies may have
// been made after the requested point in time.
func (f *finder) routes(to destination) (routes []route) {
	var after []stretch
	var direct []route
	g := to.g
	last := to.change // the last change of g that the routes need
	for g != nil {
		for _, c := range slices.Backward(g.Copies) {
			r := route{g: g, copy: c, until: to.until}
			inTimeline := g == to.g || c.Change <= last
			if r.direct() && inTimeline {
				direct = append(direct, r)
			}
			if c.Change > last || r.reached(c.Pos) {
				continue
			}
			if c.Change < last {
				r.log = append(r.log, stretch{g, c.Change + 1, last})
			}
			r.log = append(r.log, after...)
			routes = append(routes, r)
		}
		s := f.Starts[g]
		if s == nil || s.Follows == nil {
			break
		}
		if s.Follows.First <= last {
			after = append([]stretch{{g, s.Follows.First, last}}, after...)
		}
		before := f.Named(s.Follows.Generation)
		if before != nil && before.Number >= g.Number {
			break
		}
		g = before
		last = s.Follows.Change
	}
	slices.Reverse(direct)
	return append(routes, direct...)
}
