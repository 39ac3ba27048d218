package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

const (
	timersOverdue = time.Minute      // how late a timer may be
	timersStopped = 10 * time.Minute // how long a server may wait for its players before it runs timers
)

// timerProblems describes what is wrong with the timers of each kind.
func timerProblems(c *Counts) (problems []string) {
	add := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	for _, kind := range slices.Sorted(maps.Keys(c.Timers)) {
		t := c.Timers[kind]
		switch overdue := t.Overdue.Round(time.Second); {
		case t.Stuck > 0:
			add("the timers of %s of kind %q are being rejected and are up to %v overdue; machine %q: %s: fix Timer or its event", plural.Count(t.Stuck, "machine"), kind, overdue, t.ID, t.Error)
		case t.Overdue > timersOverdue:
			add("timers of kind %q are up to %v overdue: they are catching up after downtime, or the database is too slow", kind, overdue)
		case t.Stopped > timersStopped && c.RunsTimers:
			add("kind %q has a Timer, but RunTimers has not been running for %v: call it in a goroutine", kind, t.Stopped.Round(time.Second))
		}
		if t.Ahead > 0 {
			add("a machine of kind %q was written %v in the future, so its timer is late: check the clock", kind, t.Ahead.Round(time.Second))
		}
	}
	return problems
}
