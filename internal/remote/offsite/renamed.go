package offsite

// LastSeat is the earlier name of [LastLease].
func LastSeat(path string) (location, database string, unused bool) { return LastLease(path) }

// KeepSeat is the earlier name of [KeepLeaseFile].
func KeepSeat(path string) (restore func() error) { return KeepLeaseFile(path) }

// KeepsSeat is the earlier name of [Backup.UsesLeaseFile].
func (b *Backup) KeepsSeat() bool { return b.UsesLeaseFile() }
