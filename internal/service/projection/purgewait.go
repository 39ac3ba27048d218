package projection

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// MaxPurgeWait is the longest that a purge waits for projections. Only tests change it.
var MaxPurgeWait = 10 * time.Second

// A standstill records since when purges have been waiting for a projection at one position.
type standstill struct {
	pos   uint64
	since time.Time
}

// AwaitRead waits until the projections of this process have processed a machine that is about to
// be purged. lastPos returns the position of its last record, and is called only if a projection
// reads the kind. The machine must not be locked.
//
// An erasure must succeed even if a projection is stuck. AwaitRead therefore gives up after
// MaxPurgeWait, or after half of the time that ctx has left. LogPurge then records the loss.
func (r *Registry) AwaitRead(ctx context.Context, kind string, lastPos func() uint64) {
	self, _ := ctx.Value(handlerKey{}).(*Leader)
	if self != nil {
		self.purging.Add(1)
		defer self.purging.Add(-1)
	}
	if len(r.readersOf(kind, self)) == 0 {
		return
	}
	pos := lastPos()
	ctx, cancel := withinHalf(ctx, MaxPurgeWait)
	defer cancel()
	for {
		behind := false
		for _, l := range r.readersOf(kind, self) {
			if reached := l.reached.Load(); reached < pos && !l.stuckAt(reached) {
				behind = true
			}
		}
		if !behind || r.env.Tasks.Stopping() || pace.Rest(ctx, catchUpPoll) != nil {
			return
		}
	}
}

// readersOf returns the running projections for which a purge in a kind may wait. self is the
// projection whose handler is purging, or nil. Among such projections, one waits only for those
// that are behind it, so there is no cycle.
func (r *Registry) readersOf(kind string, self *Leader) (readers []*Leader) {
	stats := r.Stats(0)
	for key := range r.leaders.Range {
		l := key.(*Leader)
		mayWaitForSelf := self != nil && l.purging.Load() > 0 && l.reached.Load() >= self.reached.Load()
		if !mayWaitForSelf && !l.ignores(kind) && !stats[l.name].Standby {
			readers = append(readers, l)
		}
	}
	return readers
}

// stuckAt reports whether purges have waited for MaxPurgeWait while the projection stayed at pos.
// Further purges then do not wait for it until it makes progress.
func (l *Leader) stuckAt(pos uint64) bool {
	if s := l.awaited.Load(); s != nil && s.pos == pos {
		return time.Since(s.since) >= MaxPurgeWait
	}
	l.awaited.Store(&standstill{pos, time.Now()})
	return false
}
