package savepoint

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/machinelog"
)

const defaultRetainUnread = 7 * 24 * time.Hour

// retentionHold keeps one retention pass from removing records that a projection has not read.
type retentionHold struct {
	positions map[string]uint64 // of the projections at the start of the pass
	readUpTo  uint64            // later records are kept; engine.All if there is no hold
	withheld  uint64            // the highest position that the pass kept only because of the hold
}

// beginHold determines which records the projections still need. It ignores a projection that has
// held up retention for longer than Options.RetainUnread. Such a projection counts again once its
// position changes.
func (db *DB) beginHold(ctx context.Context) (h retentionHold, err error) {
	h.readUpTo = engine.All
	if db.opt.RetainUnread < 0 {
		return h, nil
	}
	if h.positions, err = db.projectionPositions(ctx); err != nil || len(h.positions) == 0 {
		return h, err
	}
	now := db.retention.ages.Now()
	err = updateList(ctx, db, noteProjections, func(all []enrolledProjection) []enrolledProjection {
		h.readUpTo = engine.All
		for i := range all {
			p := &all[i]
			pos := h.positions[string(p.Name)]
			switch {
			case pos >= p.Goal, p.Expired && pos != p.At:
				*p = enrolledProjection{Name: p.Name, Timeline: p.Timeline}
			case !p.Expired && now-p.Since > db.opt.RetainUnread:
				p.Expired, p.At = true, pos
				db.log.Warn("retention has stopped waiting for a projection, which will lose records: the projection did not read some old records within Options.RetainUnread, so retention may now remove them", "name", string(p.Name), "position", pos, "waited", now-p.Since)
			}
			if !p.Expired {
				h.readUpTo = min(h.readUpTo, pos)
			}
		}
		return all
	})
	return h, err
}

// limit returns the seq of the last record of a machine that retention may remove now. That is
// d.to, or less if a projection has not read all records up to d.to.
func (h *retentionHold) limit(ctx context.Context, log storedLog, d overdue) (to uint64, err error) {
	if h.readUpTo == engine.All {
		return d.to, nil
	}
	to = d.to
	_, err = log.Walk(ctx, machinelog.Records(0, d.to).Backward(true).Raw(), func(e *machinelog.Entry) error {
		switch {
		case e.Pos == 0: // corrupt
			return nil
		case e.Pos <= h.readUpTo:
			return engine.Stop
		}
		to, h.withheld = e.Seq-1, max(h.withheld, e.Pos)
		if d.final { // a finished machine is archived in one piece
			to = 0
			return engine.Stop
		}
		return nil
	})
	return to, err
}

// endHold starts the Options.RetainUnread timeout for each projection whose unread records the pass
// had to keep, unless that timeout is already running.
func (db *DB) endHold(ctx context.Context, h *retentionHold) error {
	if h.withheld == 0 {
		return nil
	}
	now := db.retention.ages.Now()
	return updateList(ctx, db, noteProjections, func(all []enrolledProjection) []enrolledProjection {
		for i := range all {
			if p := &all[i]; p.Goal == 0 && h.positions[string(p.Name)] < h.withheld {
				p.Goal, p.Since = h.withheld, now
				db.log.Info("retention is waiting for a projection to read old records before they are removed", "name", string(p.Name), "limit", db.opt.RetainUnread)
			}
		}
		return all
	})
}
