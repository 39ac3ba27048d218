package report

import "time"

// ContinuousStats describe the continuous backup. That backup consists of periodic full copies of
// the database and a log of the changes since each copy. Both are uploaded to a target, such as an
// S3 bucket.
type ContinuousStats struct {
	On bool // a continuous backup is configured
	// Behind is the age of the oldest change that has not been uploaded yet, or 0 if there is none.
	Behind time.Duration
	// Stalled is how long the backup has made no progress in storing changes, or in storing a full
	// copy that it needs to restore them. Unlike Behind, it stays small while a slow backup catches
	// up, and it grows while an idle one keeps failing.
	Stalled time.Duration
	// Incomplete reports that the backup cannot restore the latest changes until a new full copy of
	// the database has been uploaded.
	Incomplete bool
	Waiting    int64 // bytes of changes that have not been uploaded yet
	// Dropped counts the times that the upload queue grew too large and was discarded. Each time, a
	// new full copy of the database is needed.
	Dropped      int64
	Copies       int64     // full copies that were stored
	FailedCopies int64     // full copies that could not be stored
	Copy         time.Time // the latest full copy holds the database as of this time
	Error        string    // why changes cannot be stored now; "" if they can
	CopyError    string    // why the last full copy failed; "" if it succeeded
	// Checked is the latest time at which the backup was confirmed to be complete. It advances when
	// a full copy of the database is stored. Between full copies, it also advances when a periodic
	// check has read back the uploaded changes and found them intact. Checked is zero until the
	// first confirmation after Open.
	Checked time.Time
	// Lease is the state of the backup's lease, a lock that lets only one server at a time write to
	// the backup. Only a backup that is configured with a URL has a lease. The values are:
	//   - "held": this server has the lease.
	//   - "uncertain": the server cannot confirm right now that it still has the lease.
	//   - "lost": another server has taken the lease.
	//   - "": there is no lease, or it is still being passed to this process after a handover.
	Lease      string
	LeaseError string // why the lease is uncertain or lost
	// OtherDatabase reports that this database is not being backed up, because the backup target
	// already contains the backup of another database. Error describes how to restore that backup.
	OtherDatabase bool
	// OtherServer reports that another server is running a copy of this database and backing it up
	// to the same target. The field is updated within about a minute.
	OtherServer bool
}
