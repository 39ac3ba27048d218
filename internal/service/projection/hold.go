package projection

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// A Hold keeps one retention pass from removing records that a projection has not read.
type Hold struct {
	ReadUpTo uint64 // the pass must keep later positions; engine.All if there is no hold
	Withheld uint64 // set by the pass: the highest position that it kept only because of the hold

	positions map[string]uint64 // of the projections at the start of the pass
}

// BeginHold determines which records the projections still need. It ignores a projection that has
// held up retention for longer than Env.RetainUnread. Such a projection counts again once its
// position changes. now is the reading of a retainer.Clock.
func (r *Registry) BeginHold(ctx context.Context, now time.Duration) (h Hold, err error) {
	h.ReadUpTo = engine.All
	if r.env.RetainUnread < 0 {
		return h, nil
	}
	if h.positions, err = r.positions(ctx); err != nil || len(h.positions) == 0 {
		return h, err
	}
	err = enrolledNote.Update(ctx, r.env.Notes, func(all *[]enrolled) error {
		h.ReadUpTo = engine.All
		for i := range *all {
			p := &(*all)[i]
			pos := h.positions[string(p.Name)]
			switch {
			case pos >= p.Goal, p.Expired && pos != p.At:
				*p = enrolled{Name: p.Name, Timeline: p.Timeline}
			case !p.Expired && now-p.Since > r.env.RetainUnread:
				p.Expired, p.At = true, pos
				r.env.Notes.Log.Warn("retention has stopped waiting for a projection, which will lose records that it did not read within Options.RetainUnread", "name", string(p.Name), "position", pos, "waited", now-p.Since)
			}
			if !p.Expired {
				h.ReadUpTo = min(h.ReadUpTo, pos)
			}
		}
		return nil
	})
	return h, err
}

// EndHold starts the Env.RetainUnread timeout for each projection whose unread records the pass had
// to keep, unless that timeout is already running.
func (r *Registry) EndHold(ctx context.Context, h Hold, now time.Duration) error {
	if h.Withheld == 0 {
		return nil
	}
	return enrolledNote.Update(ctx, r.env.Notes, func(all *[]enrolled) error {
		for i := range *all {
			if p := &(*all)[i]; p.Goal == 0 && h.positions[string(p.Name)] < h.Withheld {
				p.Goal, p.Since = h.Withheld, now
				r.env.Notes.Log.Info("retention is waiting for a projection to read old records before they are removed", "name", string(p.Name), "limit", r.env.RetainUnread)
			}
		}
		return nil
	})
}
