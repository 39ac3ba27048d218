package health

import (
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/report"
)

const (
	timersOverdue = time.Minute      // how late a timer may be
	timersStopped = 10 * time.Minute // how long a server may wait for its players before it runs timers
)

// timers judges the timers of each kind.
func (v *verdict) timers() {
	const what = "timers"
	for _, kind := range slices.Sorted(maps.Keys(v.now.Timers)) {
		t := v.now.Timers[kind]
		switch overdue := t.Overdue.Round(time.Second); {
		case t.Stuck > 0:
			v.add(report.Degraded, what, "the timers of %d machines of kind %q are rejected, and up to %v overdue; %q: %s: fix Timer or its event", t.Stuck, kind, overdue, t.ID, t.Error)
		case t.Overdue > timersOverdue:
			v.add(report.Degraded, what, "timers of kind %q are up to %v overdue: they are catching up after downtime, or the store is too slow", kind, overdue)
		case t.Stopped > timersStopped && v.now.RunsTimers:
			v.add(report.Degraded, what, "kind %q has a Timer, but RunTimers has not been running for %v: call it in a goroutine", kind, t.Stopped.Round(time.Second))
		}
		if t.Ahead > 0 {
			v.add(report.Degraded, what, "a machine of kind %q was written %v in the future, so its timer is late: check the clock", kind, t.Ahead.Round(time.Second))
		}
	}
}
