package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// dropLeftovers makes the finder ignore incomplete objects that a killed process has left, if they
// prevent a restore of the latest state and contain nothing that could be restored. It does not
// change the target. It reports whether it found any.
func (f *finder) dropLeftovers(ctx context.Context) (bool, error) {
	ends := f.currentEnds()
	if len(ends) == 1 {
		cutShort, err := f.wasCutShort(ctx, ends[0])
		if cutShort {
			ends[0].Log = nil
			ends[0].Copies = nil
		}
		return cutShort, err
	}
	// A restore stops before an incomplete last segment. Once the restored file has records of its
	// own, the name of that segment looks like a second timeline.
	for _, g := range ends[min(1, len(ends)):] {
		log, err := completeLog(ctx, f.Client, g)
		if err != nil {
			return false, err
		}
		if len(log) < len(g.Log) {
			g.Log = log
			return true, nil
		}
	}
	return false, nil
}

// completeLog returns the generation's log. It omits the last segment if that segment was only
// partly stored and nothing follows it.
func completeLog(ctx context.Context, c *continuous.Client, g *continuous.Generation) ([]continuous.Segment, error) {
	n := len(g.Log) - 1
	if n < 0 || g.Log[n].Last < g.Last() || !g.EndsWith(g.Log[n].First) {
		return g.Log, nil
	}
	_, _, err := g.ReadSegment(ctx, c, &g.Log[n])
	if errors.Is(err, continuous.ErrIncomplete) {
		return g.Log[:n], nil
	}
	return g.Log, continuous.UnlessMissing(err)
}

// wasCutShort reports whether a generation can be ignored because it was cut short. That is the
// case if it ended before there was a complete full copy to restore it from, and it has no record
// or edit that the earlier generations lack.
func (f *finder) wasCutShort(ctx context.Context, g *continuous.Generation) (bool, error) {
	s := f.Starts[g]
	pos := g.LastPos()
	hasAllRecords := func(h *continuous.Generation) bool {
		earlier := h.Number < g.Number && h.Last() > 0 && f.SameStore(h, g)
		return earlier && min(h.LastPos(), f.Common(h, g)) >= pos
	}
	if s == nil || !slices.ContainsFunc(f.All, hasAllRecords) {
		return false, nil
	}
	var skipped uint64
	if s.Follows != nil {
		skipped = s.Follows.First - 1
	}
	if g.Reach(skipped) < g.Last() {
		return false, nil
	}
	for _, way := range f.routes(destination{g: g, change: g.Last()}) {
		if _, _, err := way.g.ReadCopy(ctx, f.Client, &way.copy); !errors.Is(err, continuous.ErrIncomplete) {
			return false, continuous.UnlessMissing(err)
		}
	}
	log, err := completeLog(ctx, f.Client, g)
	if err != nil {
		return false, err
	}
	complete := &continuous.Generation{Name: g.Name, Log: log}
	edited, err := complete.LogHasEdits(ctx, f.Client, skipped, s.Pos, continuous.UneditedHeader{})
	return err == nil && !edited, continuous.UnlessMissing(err)
}
