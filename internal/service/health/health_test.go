package health

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/report"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// good returns the counts of a healthy database that has been running for the given number of
// minutes.
func good(minutes int64) *Counts {
	c := &Counts{}
	c.Queue.Limit = 1000
	c.FileBytes, c.DiskFree, c.DiskBytes = 100<<20, 500<<30, 1000<<30
	c.Cache.Hits, c.Cache.Misses = 1000*minutes, 10*minutes
	c.Snapshots, c.Rebuild.Count = 100*minutes, 1000*minutes
	c.Errors = map[string]struct{ Refused, Failed int64 }{}
	for range minutes {
		for range 1000 {
			c.Commits.Add(2 * time.Millisecond)
		}
	}
	return c
}

// TestJudge_EachReason introduces one problem at a time. Each must be reported at its limit, but
// not below it, and not if the limit is disabled.
func TestJudge_EachReason(t *testing.T) {
	slow := func(n int) func(*Counts) {
		return func(c *Counts) {
			for range n {
				c.Commits.Add(300 * time.Millisecond)
			}
		}
	}
	failed := func(name string, n int64) func(*Counts) {
		return func(c *Counts) { c.Errors[name] = struct{ Refused, Failed int64 }{Refused: 999, Failed: n} }
	}
	type stats = report.ContinuousStats
	backup := func(s stats) func(*Counts) {
		s.On = true
		return func(c *Counts) { c.Continuous = s }
	}
	for _, c := range []struct {
		what        string
		status      report.HealthStatus
		fine, wrong func(*Counts)
		off         report.HealthLimits
	}{
		{"write_latency", report.Degraded, slow(9), slow(11), report.HealthLimits{WriteLatency: -1}},
		{"failed_snapshots", report.Degraded, failed("snapshot", 5), failed("snapshot", 6), report.HealthLimits{FailedSnapshots: -1}},
		{"failed_recoveries", report.Degraded, failed("recover", 10), failed("recover", 11), report.HealthLimits{FailedRecoveries: -1}},
		{"hit_rate", report.Degraded, func(c *Counts) { c.Cache.Misses += 300 }, func(c *Counts) { c.Cache.Misses += 300; c.Cache.Evicted++ }, report.HealthLimits{HitRate: -1}},
		{"queue", report.Degraded, func(c *Counts) { c.Queue.Steps = 800 }, func(c *Counts) { c.Queue.Steps = 801 }, report.HealthLimits{Queue: -1}},
		{"disk", report.Degraded, func(c *Counts) { c.DiskFree = 50 << 30 }, func(c *Counts) { c.DiskFree = 49 << 30 }, report.HealthLimits{DiskFree: -1}},
		{"disk", report.Failing, func(*Counts) {}, func(c *Counts) { c.DiskFree = 9 << 30 }, report.HealthLimits{DiskFree: -1}},
		{"stopped", report.Failing, func(*Counts) {}, func(c *Counts) { c.Stopped = errors.New("the disk is gone") }, report.HealthLimits{}},
		{"hangs", report.Failing, func(c *Counts) { c.Queue.Committing = 9 * time.Second }, func(c *Counts) { c.Queue.Committing = 11 * time.Second }, report.HealthLimits{}},
		{"unavailable", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Unavailable = 5 * time.Second }, report.HealthLimits{}},
		{"unavailable", report.Failing, func(*Counts) {}, func(c *Counts) { c.Unavailable = 6 * time.Second }, report.HealthLimits{}},
		{"unavailable", report.Failing, func(*Counts) {}, func(c *Counts) { c.Unavailable, c.Unsure = 1, errors.New("it was not renewed") }, report.HealthLimits{}},
		{"unavailable", report.Failing, func(*Counts) {}, func(c *Counts) { c.Unsure = errors.New("it was not renewed") }, report.HealthLimits{}},
		{"failed_writes", report.Degraded, func(c *Counts) { c.FailedWrites = 9 }, func(c *Counts) { c.FailedWrites, c.Saves = 11, 1000 }, report.HealthLimits{}},
		{"failed_writes", report.Failing, func(c *Counts) { c.FailedWrites, c.Saves = 10, 1000 }, func(c *Counts) { c.FailedWrites, c.Saves = 500, 499 }, report.HealthLimits{}},
		{"failed_reads", report.Failing, func(*Counts) {}, func(c *Counts) { c.FailedReads = 10 }, report.HealthLimits{}},
		{"program", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Unusable = 1 }, report.HealthLimits{}},
		{"mirror", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Mirrors.Failing = 1 }, report.HealthLimits{}},
		{"quarantine", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Quarantined = 1 }, report.HealthLimits{}},
		{"divergence", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Verification.Diverged = 1 }, report.HealthLimits{}},
		{"continuous_backup", report.Degraded, func(c *Counts) { c.Continuous = report.ContinuousStats{On: true, Behind: time.Minute, Error: "no"} },
			func(c *Counts) { c.Continuous = report.ContinuousStats{On: true, Behind: time.Minute + 1, Error: "no"} }, report.HealthLimits{}},
		{"continuous_backup", report.Degraded, backup(stats{}), backup(stats{Incomplete: true, CopyError: "no"}), report.HealthLimits{}},
		{"continuous_backup", report.Degraded, backup(stats{}), backup(stats{Behind: time.Hour, Stalled: 5 * time.Minute}), report.HealthLimits{}},
		{"continuous_backup", report.Failing, backup(stats{}), backup(stats{Stalled: 5*time.Minute + 1}), report.HealthLimits{}},
		{"backup_incomplete", report.Degraded, backup(stats{Behind: 40 * time.Second}), backup(stats{Incomplete: true}), report.HealthLimits{}},
		{"backup_other_database", report.Failing, backup(stats{}), backup(stats{OtherDatabase: true, Incomplete: true, Behind: time.Hour}), report.HealthLimits{}},
		{"backup_other_server", report.Degraded, backup(stats{}), backup(stats{OtherServer: true}), report.HealthLimits{}},
		{"backup_lease", report.Degraded, backup(stats{Lease: "held"}), backup(stats{Lease: "uncertain"}), report.HealthLimits{}},
		{"backup_lease", report.Failing, backup(stats{Lease: "held"}), backup(stats{Lease: "lost", Behind: time.Hour, Stalled: time.Hour}), report.HealthLimits{}},
		{"backup_lease", report.Failing, backup(stats{}), func(c *Counts) { c.Continuous.Lease, c.StrictLease = "uncertain", true }, report.HealthLimits{}},
		{"mutation", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Mutations.Count = 1 }, report.HealthLimits{}},
		{"nondeterminism", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Nondeterminism.Count = 1 }, report.HealthLimits{}},
		{"unregistered", report.Degraded, func(*Counts) {}, func(c *Counts) { c.Unregistered = []string{"old"} }, report.HealthLimits{}},
	} {
		judge := func(limits report.HealthLimits, change func(*Counts)) report.Health {
			j := New(limits, start)
			require.Equal(t, report.Good, j.Health(good(1), start.Add(time.Minute)).Status)
			counts := good(2)
			change(counts)
			return j.Health(counts, start.Add(2*time.Minute))
		}
		assert.Empty(t, judge(report.HealthLimits{}, c.fine).Reasons, "%s below the limit", c.what)
		h := judge(report.HealthLimits{}, c.wrong)
		if assert.Len(t, h.Reasons, 1, c.what) {
			assert.Equal(t, c.what, h.Reasons[0].What)
			assert.Equal(t, c.status, h.Status)
			assert.Contains(t, h.String(), h.Reasons[0].Text)
		}
		if c.off != (report.HealthLimits{}) {
			assert.Empty(t, judge(c.off, c.wrong).Reasons, "%s with the limit off", c.what)
		}
	}
}

// TestJudge_Recent checks that a problem from an hour ago no longer counts, and that a healthy past
// does not hide a current problem.
func TestJudge_Recent(t *testing.T) {
	j := New(report.HealthLimits{}, start)
	c := good(1)
	for range 100 {
		c.Commits.Add(time.Second)
	}
	assert.Equal(t, report.Degraded, j.Health(c, start.Add(time.Minute)).Status)
	at := start.Add(time.Minute)
	for range 60 {
		at = at.Add(time.Minute)
		for range 100 {
			c.Commits.Add(time.Millisecond)
		}
		copied := good(0)
		copied.Commits.Merge(&c.Commits)
		h := j.Health(copied, at)
		assert.LessOrEqual(t, h.Window, 2*time.Minute)
		if at.Sub(start) > 4*time.Minute {
			assert.Equal(t, report.Good, h.Status, "%v %v", at, h)
		}
	}
	for range 2 { // frequent calls do not change the result
		for range 5 {
			c.Commits.Add(time.Second)
		}
		copied := good(0)
		copied.Commits.Merge(&c.Commits)
		at = at.Add(time.Second)
		assert.Equal(t, report.Degraded, j.Health(copied, at).Status)
	}
}

// TestJudge_Forecast checks the forecasts of when the disk and the queue will be full at the
// current rate of growth.
func TestJudge_Forecast(t *testing.T) {
	j := New(report.HealthLimits{}, start)
	var h report.Health
	for hour := range int64(30) {
		c := good(0)
		c.FileBytes, c.DiskFree = hour<<30, (200-hour)<<30
		h = j.Health(c, start.Add(time.Duration(hour)*time.Hour))
		if hour == 0 {
			assert.Zero(t, h.DiskFull)
		}
	}
	assert.InDelta(t, 171, h.DiskFull.Hours(), 1)
	assert.Equal(t, report.Good, h.Status)
	j = New(report.HealthLimits{}, start)
	for hour := range int64(5) { // a new file that grew quickly and then stopped growing
		c := good(0)
		c.DiskBytes, c.FileBytes, c.DiskFree = 1<<30, 50<<20, 100<<20
		if hour == 0 {
			c.FileBytes = 1 << 20
		}
		h = j.Health(c, start.Add(time.Duration(hour)*time.Hour))
		assert.Zero(t, h.DiskFull)
	}
	for hour := range int64(5) {
		c := good(0)
		c.FileBytes, c.DiskFree, c.Queue.Steps = (50+10*hour)<<30, 100<<30, int(100*hour)
		h = j.Health(c, start.Add(time.Duration(5+hour)*time.Hour))
	}
	assert.Less(t, h.DiskFull, 24*time.Hour)
	assert.Equal(t, "disk", h.Reasons[0].What)
	assert.Equal(t, report.Degraded, h.Status, "a forecast sends no players away")
	assert.Contains(t, h.Reasons[0].Text, "will be full in")
	assert.Positive(t, h.QueueFull)
}

// TestJudge_Random checks that Health does not panic on arbitrary counts.
func TestJudge_Random(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	j := New(report.HealthLimits{}, start)
	at := start
	for range 10_000 {
		c := good(0)
		c.FileBytes, c.DiskFree, c.DiskBytes, c.Queue.Limit = r.Int64(), r.Int64(), r.Int64N(3), r.IntN(3)
		c.Queue.Steps, c.Snapshots, c.Cache.Hits, c.Cache.Misses = r.IntN(100), r.Int64N(5), r.Int64N(1000), r.Int64N(1000)
		at = at.Add(time.Duration(r.Int64N(int64(time.Hour))))
		_ = j.Health(c, at).String()
	}
}

// TestJudge_Backup checks that a backup older than the limit is reported, and so is the lack of any
// backup once the uptime exceeds the limit.
func TestJudge_Backup(t *testing.T) {
	j := New(report.HealthLimits{Backup: time.Hour}, start)
	judge := func(uptime time.Duration, backup time.Time) []report.HealthReason {
		c := good(0)
		c.Uptime, c.Backup = uptime, backup
		return j.Health(c, start.Add(uptime)).Reasons
	}
	assert.Empty(t, judge(time.Hour, time.Time{}))
	assert.Len(t, judge(2*time.Hour, time.Time{}), 1)
	assert.Empty(t, judge(3*time.Hour, start.Add(2*time.Hour)))
	assert.Equal(t, "backup", judge(4*time.Hour, start.Add(2*time.Hour))[0].What)
}
