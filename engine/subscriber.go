package engine

import "time"

// Subscriber gets what an engine commits, as it is committed, so that a copy of the store can follow it.
// The engine holds its locks while it calls a Subscriber: the methods must return at once, and call neither
// the engine nor anything that waits for it.
type Subscriber interface {
	// Opened is called once, before the engine can be used.
	Opened(Origin)
	// Committed is called for each change, in order, after it is durable and before the
	// call that has made it returns.
	Committed(Change)
}

// Origin is the state that the first Change follows.
type Origin struct {
	Store   [16]byte // the id of the store; copies of it have the same
	Opening uint64   // a random id of this opening
	// Before is the id of the opening before, 0 if the changes do not follow those of that opening: the store is new, or was
	// repaired. The first Repeated changes are the last ones of that opening. Each follows
	// the one with the LSN before; the first of them, or the change after them, follows the one with this LSN.
	Before, LSN, Repeated uint64
	Pos                   uint64 // the last position given
	// History reports the openings that this one follows from those of other copies of the store; nil if the engine has none.
	History *History
	// Made is when the store was created. Copies keep it; a salvage changes it and keeps Store.
	Made time.Time
}

// Change is one commit. Only the engine that has made it can read its Bytes.
type Change struct {
	Number uint64    // 1 for the first one after Opened, then without holes
	LSN    uint64    // of the newest change in the engine's log, which counts over all openings; 0 if there is no log
	Pos    uint64    // the last position given, after the change
	Time   time.Time // when it was committed
	// Bytes are valid until Committed returns. Nil means that the change cannot be expressed: a copy
	// can follow only if it is made after this change.
	Bytes []byte
	// Edit reports that, after the last step that took a position, the change removed or rewrote
	// something, as a purge or a trim does. Storing a snapshot is not an edit. Edit is not set in
	// repeated changes (Origin.Repeated).
	Edit bool
}
