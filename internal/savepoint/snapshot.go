package savepoint

import "time"

// A Switch is On, Off, or zero for the default.
type Switch int8

// The values of a Switch.
const (
	Off Switch = -1
	On  Switch = 1
)

// SnapshotInfo describes one stored snapshot.
type SnapshotInfo struct {
	Kind, ID     string
	Seq          uint64 // the snapshot is the state right after this record
	Phase        string
	Version      Version   // schema version of the state
	Taken        time.Time // when the snapshot was stored
	Updated      time.Time // time of record Seq
	Size         int       // size of the encoded state in bytes
	Digest       string    // digest of the machine's records up to Seq, as 32 hex digits
	Base         bool      // the log starts here, so the snapshot cannot be deleted
	Revision     uint64    // under the Versioned strategy, the latest revision up to Seq
	RevisionName string
	Reason       string
	Tags         []string
	Err          error // non-nil if the snapshot is corrupt; only Kind, ID and Seq are set then
}
