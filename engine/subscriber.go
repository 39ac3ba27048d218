package engine

import "time"

// A Subscriber receives each change as an engine commits it, so that a copy of the store can be
// kept up to date. The engine holds its locks while it calls a Subscriber, so the methods must
// return immediately and must not call the engine or anything that waits for it.
type Subscriber interface {
	// Opened is called once, before the engine can be used.
	Opened(Origin)
	// Committed is called for each change, in order, after the change is durable and before the
	// call that made it returns.
	Committed(Change)
}

// Origin describes the state of the store before the first Change that a [Subscriber] receives. In
// the descriptions of its fields, an opening is the period from one Open of the store to its Close.
type Origin struct {
	Store   [16]byte // the store's ID, which its copies share
	Opening uint64   // a random ID for this opening
	// Before is the ID of the previous opening. It is 0 if the changes do not continue from that
	// opening, because the store is new or was repaired.
	//
	// The first Repeated changes repeat the last changes of the previous opening. Each of them
	// follows the change with the preceding LSN. The first repeated change, or the first new one if
	// none is repeated, follows the change whose LSN is given here.
	Before, LSN, Repeated uint64
	Pos                   uint64 // the last position assigned
	// History distinguishes the openings that led to this one from the openings of other copies of
	// the store. It is nil if the engine keeps no history.
	History *History
	// Made is when the store was created. Copies keep it; a salvage changes it and keeps Store.
	Made time.Time
	// Restored is nonzero if the store was restored and has not been written to since. It is the
	// Number of the change in opening Before to which the store was restored. The first Change then
	// follows that change, and LSN is unrelated to that change's LSN.
	Restored uint64
	// Logged reports whether this opening has a log, so that every write to a machine advances the
	// LSN.
	Logged bool
}

// A Change is one commit. Only the type of engine that produced it can interpret its Bytes.
type Change struct {
	Number uint64    // 1 for the first change after Opened, then consecutive
	LSN    uint64    // log sequence number of the latest change in the engine's log, across all openings; 0 if there is no log
	Pos    uint64    // the last position assigned, after the change
	Time   time.Time // when it was committed
	// Bytes is valid until Committed returns. It is nil if the change cannot be encoded; only a
	// copy made after this change can then follow later ones.
	Bytes []byte
	// Edit reports that, after the last step that took a position, the change removed or rewrote
	// something, as a purge or a trim does. Storing a snapshot is not an edit. Edit is not set in
	// repeated changes (Origin.Repeated).
	Edit bool
}
