package backup

import (
	"context"
	"errors"
	"slices"
)

// dropLeftovers makes the finder ignore incomplete objects that a killed process has left, if they
// prevent a restore of the latest state and contain nothing that could be restored. It does not
// change the target. It reports whether it found any.
func (f *finder) dropLeftovers(ctx context.Context) (bool, error) {
	ends := f.current()
	if len(ends) == 1 {
		abortive, err := f.abortive(ctx, ends[0])
		if abortive {
			ends[0].log, ends[0].copies = nil, nil
		}
		return abortive, err
	}
	// A restore stops before an incomplete last segment. Once the restored file has records of its
	// own, the name of that segment looks like a second history.
	for _, g := range ends[min(1, len(ends)):] {
		log, err := g.completeLog(ctx, f.client)
		if err != nil {
			return false, err
		}
		if len(log) < len(g.log) {
			g.log = log
			return true, nil
		}
	}
	return false, nil
}

// completeLog returns the generation's log. It omits the last segment if that segment was only
// partly stored and nothing follows it.
func (g *generation) completeLog(ctx context.Context, c *client) ([]segment, error) {
	n := len(g.log) - 1
	if n < 0 || g.log[n].last < g.last() || !g.endsWith(g.log[n].first) {
		return g.log, nil
	}
	_, _, err := g.readSegment(ctx, c, &g.log[n])
	if errors.Is(err, errIncomplete) {
		return g.log[:n], nil
	}
	return g.log, unlessMissing(err)
}

// unlessMissing returns err, or nil if it means that an object is missing or corrupt.
func unlessMissing(err error) error {
	if isMissing(err) {
		return nil
	}
	return err
}

// abortive reports whether a generation can be ignored because it was cut short. That is the case
// if it ended before there was a complete full copy to restore it from, and it has no record or
// edit that the earlier generations lack.
func (f *finder) abortive(ctx context.Context, g *generation) (bool, error) {
	s, pos := f.starts[g], g.pos()
	if s == nil || !slices.ContainsFunc(f.all, func(h *generation) bool {
		return h.number < g.number && h.last() > 0 && f.sameStore(h, g) && min(h.pos(), f.common(h, g)) >= pos
	}) {
		return false, nil
	}
	var skipped uint64
	if s.Follows != nil {
		skipped = s.Follows.First - 1
	}
	if g.reach(skipped) < g.last() {
		return false, nil
	}
	for _, way := range f.routes(target{g: g, change: g.last()}) {
		if _, _, err := way.g.readCopy(ctx, f.client, &way.copy); !errors.Is(err, errIncomplete) {
			return false, unlessMissing(err)
		}
	}
	log, err := g.completeLog(ctx, f.client)
	if err != nil {
		return false, err
	}
	edited, err := (&generation{name: g.name, log: log}).logHasEdits(ctx, f.client, skipped, s.Pos, uneditedHeader{})
	return err == nil && !edited, unlessMissing(err)
}
