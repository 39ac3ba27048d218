package savepoint

import "time"

// Head describes a machine's latest record and its state after that record.
type Head struct {
	Kind, ID string
	Seq      uint64 // seq of the latest record; 0 if the machine has none
	Pos      uint64 // position of that record among all records; 0 until it is durable
	Phase    string
	Version  Version // schema version of the latest record
	// Upcast reports that the state was stored in an older schema version, given by Version, and
	// was converted to the kind's version by migrations when it was read.
	Upcast  bool
	Created time.Time
	// Updated is the time of the last activity: the latest record, not counting those written by a
	// migration, Store.Rebuild or Store.Mark. Two such records do count, so that timers restart
	// from them: a rebuild that would otherwise make a timer overdue, and a migration back to an
	// older version that undoes records.
	Updated      time.Time
	Revision     uint64 // number of the latest revision, under the Versioned strategy
	RevisionName string // name of the latest revision; empty if it has only a number
	Deleted      bool
	// Repeated reports that the write stored nothing, because an earlier write used the same
	// idempotency [Key]. The Head then describes the machine after that earlier write. If later
	// records exist, it may lack Pos and the revision, which are not stored with the key.
	Repeated bool
	// Behind is set only by DB.States, which may return a state from before the requested point
	// if the kind is not registered. Behind is the number of records between that state and the
	// point.
	Behind uint64
}

// State is a machine's state at one point in time, together with its head at that point.
type State[S any] struct {
	Head
	Value S
}

// Memory is the path of a database without a file.
const Memory = ":memory:"
