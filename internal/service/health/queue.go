package health

import (
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/report"
)

// stalled is how long a commit may take before the delayed writes behind it are reported. Their
// callers do not notice the stall, although a crash would lose more than they have allowed.
const stalled = time.Second

// slots returns the number of queued writes that count against Options.Queue.
func (c *Counts) slots() int { return max(0, c.Queue.Steps-c.Delayed) }

// queue checks whether the write queue is filling up, and estimates when it will be full.
func (v *verdict) queue() {
	c, limit := v.now, v.limits.Queue
	if grown := c.slots() - v.before.slots(); grown > 0 && v.Window > 0 {
		v.QueueFull = duration(float64(c.Queue.Limit-c.slots()) / float64(grown) * float64(v.Window))
	}
	piling := c.Delayed > 0 && c.Queue.Committing > stalled
	if piling {
		full := duration(float64(c.QueueBytes-c.Queue.Bytes) / float64(c.Queue.Bytes) * float64(c.Queue.Committing))
		if v.QueueFull == 0 || full < v.QueueFull {
			v.QueueFull = full
		}
	}
	switch {
	case limit <= 0:
	case float64(c.slots()) > limit*float64(max(1, c.Queue.Limit)):
		v.add(report.Degraded, "queue", "%s %s queued (the limit is %d): the disk cannot keep up",
			plural.Count(c.slots(), "write"), plural.Pick(c.slots(), "is", "are"), c.Queue.Limit)
	case piling, c.Delayed > 0 && float64(c.Queue.Bytes) > limit*float64(c.QueueBytes):
		v.add(report.Degraded, "queue", "the disk is holding up %s with the option Within, which a crash would lose (the queue has %d bytes, and the limit is %d): check the disk",
			plural.Count(c.Delayed, "write"), c.Queue.Bytes, c.QueueBytes)
	}
}
