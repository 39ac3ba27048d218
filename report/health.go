package report

import (
	"fmt"
	"strings"
	"time"
)

// Health reports whether a database is working properly, and if not, why.
type Health struct {
	Status  HealthStatus
	Reasons []HealthReason // worst first; empty if Status is Good
	// Window is the length of the period over which rates and latencies were measured. To measure
	// them, DB.Health compares the database's statistics with a sample from an earlier call. It
	// keeps at most one new sample a minute, and uses the latest sample that is at least a minute
	// old. If there is no such sample, the period starts at Open.
	Window time.Duration
	// DiskFull and QueueFull estimate the time until the disk and the write queue are full, at the
	// current rate. They are 0 if usage is not growing.
	DiskFull, QueueFull time.Duration
	// Unavailable is how long the storage backend has been unresponsive, or 0 if it is responding.
	Unavailable time.Duration
}

// A HealthStatus is a severity. The status of a Health is the worst status among its reasons.
type HealthStatus int

// The values of HealthStatus.
const (
	Good     HealthStatus = iota // nothing to do
	Degraded                     // everything works, but something needs attention soon
	Failing                      // writes are rejected or soon will be, or the backup belongs to another database
)

func (s HealthStatus) String() string { return [...]string{"good", "degraded", "failing"}[s] }

// MarshalText returns the name of the status, as [HealthStatus.String] does.
func (s HealthStatus) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// A HealthReason describes one problem that a health check of the database has found.
type HealthReason struct {
	Status HealthStatus
	What   string // a machine-readable name, such as "write_latency"
	Text   string // a description for people: the problem, its extent and what to do
}

// String returns the status and the reasons, one per line.
func (h Health) String() string {
	var b strings.Builder
	fmt.Fprint(&b, h.Status)
	for _, r := range h.Reasons {
		fmt.Fprintf(&b, "\n%s: %s", r.Status, r.Text)
	}
	return b.String()
}

// HealthLimits are the thresholds at which Health reports a problem. In each field, 0 selects the
// default, and a negative number disables the check.
type HealthLimits struct {
	// WriteLatency is the limit for the 99th percentile of commit times. Default 100 milliseconds.
	WriteLatency time.Duration
	// FailedSnapshots is the fraction of snapshots that may fail. Default 0.05.
	FailedSnapshots float64
	// FailedRecoveries is the fraction of rebuilds and recoveries that may fail. Default 0.01.
	FailedRecoveries float64
	// HitRate is the minimum cache hit rate. It is ignored if the cache is off. Default 0.8.
	HitRate float64
	// DiskFree is the fraction of the disk that must be free. If the free space falls below a fifth
	// of this limit, the status is Failing instead of Degraded. Default 0.05.
	DiskFree float64
	// Queue is the fraction of the write queue that may be in use. Default 0.8.
	Queue float64
	// Backup is the maximum age of the latest backup. Default 0: the age is not checked.
	Backup time.Duration
	// ProjectionLag is the limit for FeedStats.Lag. Default 1 minute.
	ProjectionLag time.Duration
}
