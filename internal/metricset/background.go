package metricset

import "github.com/liap-tui/savepoint/report"

// feeds adds the metrics for the readers of the change feed. Most of these metrics apply only to
// projections.
func (c *collection) feeds(all map[string]report.FeedStats) {
	add := adder(c, "reader", all)
	add("savepoint_feed_behind_records", "Upper bound on the number of records after a feed reader's position.", Gauge,
		func(f report.FeedStats) float64 { return float64(f.Behind) })
	add("savepoint_projection_lag_seconds", "How long a projection has been behind.", Gauge,
		func(f report.FeedStats) float64 { return f.Lag.Seconds() })
	add("savepoint_projection_stopped", "1 if a projection has stopped with an error.", Gauge,
		func(f report.FeedStats) float64 { return oneIf(f.Stopped) })
	add("savepoint_projection_set_aside_records_total", "Records that a projection has passed to its dead-letter handler.", Counter,
		func(f report.FeedStats) float64 { return float64(f.SetAside) })
	add("savepoint_projection_losses_total", "Reports of records that were removed before a projection read them, and of restores and imports.", Counter,
		func(f report.FeedStats) float64 { return float64(f.Losses) })
}

// timers adds the metrics of the kinds that have a Timer.
func (c *collection) timers(all map[string]report.TimerStats) {
	add := adder(c, "kind", all)
	add("savepoint_timers_running", "1 if this process runs the timers of a kind.", Gauge,
		func(t report.TimerStats) float64 { return oneIf(t.Running) })
	add("savepoint_timers_fired_total", "Events that timers have appended.", Counter,
		func(t report.TimerStats) float64 { return float64(t.Fired) })
	add("savepoint_timers_rejected_total", "Attempts to fire a timer that were rejected.", Counter,
		func(t report.TimerStats) float64 { return float64(t.Rejected) })
	add("savepoint_timers_stuck_machines", "Machines whose timer was rejected and is waiting for a retry.", Gauge,
		func(t report.TimerStats) float64 { return float64(t.Stuck) })
	add("savepoint_timers_overdue_seconds", "Time since the oldest timer that has not fired was due.", Gauge,
		func(t report.TimerStats) float64 { return t.Overdue.Seconds() })
}

// adder returns a function that adds a metric with one sample for each entry of a map.
func adder[V any](c *collection, label string, all map[string]V) func(name, help string, t Type, value func(V) float64) {
	keys := inOrder(all)
	values := labelValues(keys)
	return func(name, help string, t Type, value func(V) float64) {
		var samples []Sample
		for i, key := range keys {
			samples = append(samples, Sample{Label: values[i], Value: value(all[key])})
		}
		c.labeled(name, help, t, label, samples...)
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
