package continuous

import "time"

// DefaultDelay is the default of backup.Options.Delay. A change must be backed up within a second,
// and this interval leaves a quarter of that second for the upload. Tests shorten it.
var DefaultDelay = 750 * time.Millisecond

// ShortPeriod is a threshold for backup.Options.Every. With a shorter period, full copies are made
// even if the database is idle. Applications use such periods in tests that wait for the next copy.
var ShortPeriod = time.Second
