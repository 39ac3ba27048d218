package report

import "time"

// TimerStats describe the timers of one kind. While Store.RunTimers is not running, only Stopped,
// Fired and Rejected are set.
type TimerStats struct {
	Running bool          // Store.RunTimers is running in this process
	Stopped time.Duration // how long Store.RunTimers has not been running

	// Fired counts the timer events that were appended since Open. For a kind of package keep, it
	// counts the successful calls of the expire function.
	Fired    int64
	Rejected int64 // attempts to fire a timer that were rejected since Open

	Stuck int    // machines whose timer event was rejected and is waiting for a retry
	ID    string // the machine that has been stuck the longest
	Error string // why the timer event of machine ID was rejected

	// Overdue is how late the most overdue timer is, among the timers that have not fired yet.
	Overdue time.Duration
	// Ahead shows that the clock has been set back. A machine's last write then has a time in the
	// future, and its timer fires late. Ahead is the duration from now to the latest such write
	// time, among the machines that have a timer. Values of a minute or less are reported as 0.
	Ahead time.Duration
}
