package report

import (
	"fmt"
	"strings"
	"time"
)

// Health says whether a database does its work, and why not.
type Health struct {
	Status  HealthStatus
	Reasons []HealthReason // the worst first; none where Status is Good
	// Window is the time over which rates and latencies were measured: since an earlier call of
	// Health that is at least a minute ago, or since Open.
	Window time.Duration
	// DiskFull and QueueFull are how long the disk and the queue of writes last if they go on
	// filling as they do now; 0 if they do not fill.
	DiskFull, QueueFull time.Duration
	// Unavailable is for how long the store has not responded; 0 while it does.
	Unavailable time.Duration
}

// HealthStatus is the worst of the reasons.
type HealthStatus int

// The values of HealthStatus.
const (
	Good     HealthStatus = iota // nothing to do
	Degraded                     // all works, but something needs a look soon
	Failing                      // writes are refused, or will be within the hour
)

func (s HealthStatus) String() string { return [...]string{"good", "degraded", "failing"}[s] }

// MarshalText returns the name.
func (s HealthStatus) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// HealthReason is one thing that is not as it should be.
type HealthReason struct {
	Status HealthStatus
	What   string // a name for programs, such as "write_latency"
	Text   string // for people: what it is, how much, and what to do
}

// String returns the status and the reasons, one a line.
func (h Health) String() string {
	var b strings.Builder
	fmt.Fprint(&b, h.Status)
	for _, r := range h.Reasons {
		fmt.Fprintf(&b, "\n%s: %s", r.Status, r.Text)
	}
	return b.String()
}

// HealthLimits say from when on something counts as a reason. For each 0 means the default, and a
// negative number means "never".
type HealthLimits struct {
	// WriteLatency is how long the slowest hundredth of writes may take. Default 100 milliseconds.
	WriteLatency time.Duration
	// FailedSnapshots is the part of all snapshots that may fail. Default 0.05.
	FailedSnapshots float64
	// FailedRecoveries is the part of all rebuilds and recoveries that may fail. Default 0.01.
	FailedRecoveries float64
	// HitRate is the part of the uses of machines that have to find the machine in memory.
	// Default 0.8. It does not count where the cache is off.
	HitRate float64
	// DiskFree is the part of the disk that has to be free. Default 0.05. Less than a fifth of it
	// is Failing.
	DiskFree float64
	// Queue is the part of the queue of writes that may be full. Default 0.8.
	Queue float64
	// Backup is how old the newest backup may be. Default 0: backups are not judged.
	Backup time.Duration
	// ProjectionLag is the limit for FeedStats.Lag. Default 1 minute.
	ProjectionLag time.Duration
}
