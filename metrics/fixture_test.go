package metrics_test

import (
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/metricset"
	"github.com/liap-tui/savepoint/report"
)

// still is a fake database with fixed statistics.
type still struct {
	path  string
	stats report.Stats
}

func (s still) Path() string        { return s.path }
func (s still) Stats() report.Stats { return s.stats }

// stillOf returns a database with n appends, which took 1, 2, 3 milliseconds and so on.
func stillOf(path string, n int) still {
	var took []time.Duration
	for i := range n {
		took = append(took, time.Duration(i+1)*time.Millisecond)
	}
	s := report.Stats{Machines: int64(n), Stopped: errors.New("the disk"), Uptime: 1500 * time.Millisecond,
		Operations: map[string]report.Latency{"append": latencyOf(took...), "save": latencyOf(time.Minute)}, Commit: latencyOf(took...)}
	s.Errors = map[string]struct{ Refused, Failed int64 }{"append": {Refused: 2, Failed: 1}}
	s.Feeds = map[string]report.FeedStats{"scores": {Behind: 3, Lag: time.Second, Stopped: true, SetAside: 4, Losses: 5}}
	s.Timers = map[string]report.TimerStats{"cards": {Running: true, Fired: 6, Rejected: 7, Stuck: 8, Overdue: time.Minute}}
	s.Continuous = report.ContinuousStats{On: true, Incomplete: true, OtherServer: true, Lease: "uncertain"}
	return still{path, s}
}

func latencyOf(all ...time.Duration) report.Latency {
	l := report.Latency{Count: int64(len(all))}
	for _, took := range all {
		l.Sum += took
		for i, bound := range metricset.Bounds() {
			if took <= bound {
				l.Within[i]++
			}
		}
	}
	return l
}
