package report

import "time"

// TimerStats describe the timers of one kind. While Store.RunTimers is not running, only Stopped,
// Fired and Rejected are set.
type TimerStats struct {
	Running bool          // Store.RunTimers is running in this process
	Stopped time.Duration // for how long it has not been running

	Fired    int64 // events appended since Open; for package keep, calls that succeeded
	Rejected int64 // attempts that were rejected since Open

	Stuck int    // machines whose event was rejected, and that wait for a retry
	ID    string // the one that has been stuck the longest
	Error string // why its event was rejected

	Overdue time.Duration // how long ago the oldest timer that has not fired was due
	// Ahead is how far in the future the last activity of a machine with a timer is, if that is
	// more than a minute. Its timer is late by as much, because the clock has been set back.
	Ahead time.Duration
}
