package report

import "time"

// ContinuousStats are the counts of a continuous backup.
type ContinuousStats struct {
	On     bool          // there is one
	Behind time.Duration // age of the oldest change that is not stored yet; 0 if there is none
	// Incomplete says that the newest changes cannot be restored yet, because a full copy has to be stored first.
	Incomplete   bool
	Waiting      int64     // bytes of changes that are not stored yet
	Dropped      int64     // how often there were too many of them: a new full copy has to follow
	Copies       int64     // full copies that were stored
	FailedCopies int64     // full copies that could not be stored
	Copy         time.Time // the moment of the newest full copy
	Error        string    // why changes cannot be stored now; "" if they can
	CopyError    string    // why the last full copy has failed; "" if it has not
	// Checked is the latest time, since Open, up to which the backup was found complete: by a full
	// copy or, if that was postponed, by reading back the log. It is zero before the first check.
	Checked time.Time
}
