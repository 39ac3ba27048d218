package continuous

// RequestCopy asks a running backup for a full copy that begins after the call. The result is
// closed when that copy has been stored. A backup.Continuous holds one in an unexported.Slot.
type RequestCopy func() <-chan struct{}
