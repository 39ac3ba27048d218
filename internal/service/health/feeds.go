package health

import (
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/report"
)

// feeds checks for projections that have stopped, lag behind or have missed records. These problems
// count as Degraded, never as Failing, because writes still succeed.
func (v *verdict) feeds() {
	limit := v.limits.ProjectionLag
	for _, name := range slices.Sorted(maps.Keys(v.now.Feeds)) {
		now, before := v.now.Feeds[name], v.before.Feeds[name]
		switch {
		case now.Stopped:
			v.add(report.Degraded, "projection_stopped", "projection %q has stopped: %s; fix the cause and run it again", name, now.Error)
		case now.Error != "":
			v.add(report.Degraded, "projection_stuck", "projection %q is stuck and keeps retrying: %s", name, now.Error)
		case limit > 0 && now.Lag > limit:
			v.add(report.Degraded, "projection_lag", "projection %q has not caught up for %v (the limit is %v): its handler is slow or blocked", name, now.Lag.Round(time.Second), limit)
		}
		if aside, losses := now.SetAside-before.SetAside, now.Losses-before.Losses; aside+losses > 0 {
			v.add(report.Degraded, "projection_skipped", "projection %q may be incomplete (records set aside: %d, losses to compaction, purge, rollback, restore or import: %d); see the log", name, aside, losses)
		}
		if now.Eventless != "" {
			v.add(report.Degraded, "projection_eventless", "projection %q cannot see kind %q, which keeps no events: use another strategy, or list the kinds it needs in project.Options.Kinds", name, now.Eventless)
		}
	}
}
