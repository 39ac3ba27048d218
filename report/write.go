package report

import "time"

// Write describes a write to one machine, as passed to hooks.
type Write struct {
	Kind, ID string
	Op       string // "append", "update", "save" and others
	// Seq is the machine's seq after the write. A rejected write leaves the seq unchanged. After a
	// Purge, Seq is 0.
	Seq    uint64
	Events []Event // the records that the write adds
	Took   time.Duration
	Ended  time.Time // when the write became durable or failed
	// Err is why the write was rejected or not stored, or nil if the write is durable. It matches
	// savepoint.ErrInDoubt if the outcome is unknown.
	Err error
}

// Event summarizes a record: its name and its phase transition.
type Event struct {
	Name     string
	From, To string // the machine's phases before and after the record
}

// Snapshot describes a stored snapshot, as passed to hooks.
type Snapshot struct {
	Kind, ID string
	Seq      uint64 // the snapshot is the state right after this record
	Bytes    int    // size before compression
}
