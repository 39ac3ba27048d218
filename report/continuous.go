package report

import "time"

// ContinuousStats describe the continuous backup.
type ContinuousStats struct {
	On     bool          // a continuous backup is configured
	Behind time.Duration // age of the oldest change that is not stored yet; 0 if there is none
	// Incomplete reports that the latest changes cannot be restored until a full copy has been
	// stored.
	Incomplete   bool
	Waiting      int64     // bytes of changes that are not stored yet
	Dropped      int64     // how often too many changes were waiting, which forces a new full copy
	Copies       int64     // full copies that were stored
	FailedCopies int64     // full copies that could not be stored
	Copy         time.Time // the point in time that the latest full copy contains
	Error        string    // why changes cannot be stored now; "" if they can
	CopyError    string    // why the last full copy failed; "" if it succeeded
	// Checked is the latest time, since Open, up to which the backup was found complete: by a full
	// copy or, if that was postponed, by reading back the log. It is zero before the first check.
	Checked time.Time
	// Lease is the state of the lease of a backup with a URL: "held"; "uncertain" while it cannot
	// be confirmed; or "lost" when another server has taken it. It is empty if there is no lease,
	// and while the lease passes to this process after a handover.
	Lease      string
	LeaseError string // why the lease is uncertain or lost
	// OtherDatabase reports that nothing is stored, because the target contains the backup of
	// another database. Error describes how to restore that one.
	OtherDatabase bool
	// OtherServer reports that another server writes a copy of this database to the same target. It
	// is set and cleared within about a minute.
	OtherServer bool
}
