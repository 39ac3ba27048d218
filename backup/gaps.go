package backup

import (
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// neededGaps returns the gaps in each generation's log that a restore could have to cross. If one
// generation continues another, these include the changes missing on either side of the link.
func (f *finder) neededGaps() map[*continuous.Generation][]Gap {
	linked := map[*continuous.Generation]bool{} // a restore can enter its log from an earlier generation
	left := map[*continuous.Generation]uint64{} // the last change after which a restore can leave its log
	for _, g := range f.All {
		s := f.Starts[g]
		if s == nil || s.Follows == nil {
			continue
		}
		before := f.Named(s.Follows.Generation)
		if before == nil || before.Number >= g.Number {
			continue
		}
		copiedBeforeLink := len(before.Copies) > 0 && before.Copies[0].Change <= s.Follows.Change
		if linked[before] || copiedBeforeLink {
			linked[g] = true
			left[before] = max(left[before], s.Follows.Change)
		}
	}
	useless := f.uselessLogs(nil)
	gaps := map[*continuous.Generation][]Gap{}
	for _, g := range f.All {
		// An empty segment marks each link, so that changes missing next to it form a gap.
		marked := *g
		marked.Log = slices.Clone(g.Log)
		if linked[g] {
			first := f.Starts[g].Follows.First
			marked.Log = append(marked.Log, continuous.Segment{First: first, Last: first - 1})
		}
		if last := left[g]; last > g.Last() {
			marked.Log = append(marked.Log, continuous.Segment{First: last + 1, Last: last})
		}
		if last, ok := useless[g]; ok {
			gaps[g] = gapsAfter(&marked, last)
		} else {
			gaps[g] = gapsOf(&marked)
		}
	}
	return gaps
}

// gapsOf returns the ranges of changes that are missing from the generation's log, up to its last
// segment or full copy.
func gapsOf(g *continuous.Generation) (gaps []Gap) {
	all := slices.Clone(g.Log)
	// Unless changes were dropped, the log contains every change up to a full copy.
	for _, c := range g.Copies {
		all = append(all, continuous.Segment{First: c.Change + 1, Last: c.Change, Pos: c.Pos, To: c.Time})
	}
	slices.SortStableFunc(all, func(a, b continuous.Segment) int { return cmp.Compare(a.First, b.First) })
	var before *continuous.Segment // the segment that reaches furthest so far
	for i := range all {
		s := &all[i]
		if before != nil && s.First > before.Last+1 {
			gap := Gap{Changes: s.First - before.Last - 1}
			if !before.To.IsZero() { // Otherwise it only marks a link; see finder.neededGaps.
				gap.After = Moment{Generation: g.Name, Pos: before.Pos, Time: before.To}
			}
			gaps = append(gaps, gap)
		}
		if before == nil || s.Last > before.Last {
			before = s
		}
	}
	return gaps
}

// gapsAfter is like gapsOf, but ignores the segments that end at or before the given change, which
// comes from [finder.uselessLogs]. No restore needs those segments, and gaps between them are
// normal, because a prune removes them in any order and can be interrupted.
func gapsAfter(g *continuous.Generation, change uint64) []Gap {
	needed := *g
	needed.Log = slices.DeleteFunc(slices.Clone(g.Log), func(s continuous.Segment) bool { return s.Last <= change })
	return gapsOf(&needed)
}
