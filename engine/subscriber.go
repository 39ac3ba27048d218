package engine

import "time"

// A Subscriber receives each change as an engine commits it, so that a copy of the database can be
// kept up to date. The engine holds its locks while it calls a Subscriber, so the methods must
// return immediately and must not call the engine or anything that waits for it.
type Subscriber interface {
	// Opened is called once, before the engine can be used.
	Opened(Origin)
	// Committed is called for each change, in order, after the change is durable and before the
	// call that made it returns.
	Committed(Change)
}

// Origin describes the state of the database before the first [Change] that a [Subscriber]
// receives. A Subscriber may already have changes from the last time that the database was open.
// Origin tells it whether the new changes continue where those ended.
//
// In the descriptions of the fields, an opening is the period from one Open of the database to its
// Close.
type Origin struct {
	Store   [16]byte // the database's ID, which its copies share
	Opening uint64   // a random ID for the period from this Open of the database to its Close
	// Before, LSN and Repeated tell a Subscriber how the changes that it is about to receive
	// connect to the changes of the previous opening (the previous time that the database was
	// open).
	//
	// Before is the ID of the previous opening. It is 0 if the new changes do not continue from
	// that opening, because the database is new or was repaired.
	//
	// LSN is the log sequence number (see Change.LSN) of the change that precedes the first one
	// delivered.
	//
	// Repeated is the number of changes from the end of the previous opening that the engine
	// delivers again, before any new ones. Their log sequence numbers are LSN+1, LSN+2, and so on.
	Before, LSN, Repeated uint64
	Pos                   uint64 // the last position assigned
	// History lists the database's eras (see [Era]). A Subscriber can use it to tell this database
	// from a copy that has the same ID but has been written to separately. It is nil if the engine
	// keeps no timeline.
	History *History
	// Made is when the database was created. A copy of the database has the same Made. A file that
	// was salvaged from the database has a new Made, but the same ID in Store.
	Made time.Time
	// Restored is the Change.Number of the last change in the backup from which the database was
	// restored. It is 0 if the database was not restored, or has been written to since.
	//
	// If Restored is nonzero, the first Change delivered continues from the backup's last change.
	// In that case, Origin.Before is the ID of the opening (the period from Open to Close) in which
	// that last change was committed. Origin.LSN is unrelated to that change's LSN.
	Restored uint64
	// Logged reports whether the engine is using a journal (a write-ahead log). If so, every write
	// to a machine advances Change.LSN, the log sequence number. Otherwise Change.LSN is always 0.
	Logged bool
}

// A Change describes one commit, as delivered to a [Subscriber]. The format of Bytes is specific to
// the engine implementation that produced the Change.
type Change struct {
	Number uint64 // 1 for the first change after Subscriber.Opened, 2 for the next, and so on
	// LSN is the log sequence number of the latest entry in the engine's journal, as of this
	// change. Unlike Number, it does not restart when the database is reopened. It is 0 if the
	// engine has no journal.
	LSN  uint64
	Pos  uint64    // the highest position assigned so far, including by this change
	Time time.Time // when it was committed
	// Bytes is the encoded change, and is valid only until Subscriber.Committed returns. It is nil
	// if the engine cannot encode the change. An existing copy of the database then cannot be kept
	// up to date, and the Subscriber needs a new copy that was made after this change.
	Bytes []byte
	// Edit reports that the change edited the database after Pos last advanced. An edit is a
	// removal or rewrite of stored data, such as a purge or a trim. An edit does not advance Pos,
	// so the database has the same Pos before and after it, but different contents. Storing a
	// snapshot does not count as an edit.
	//
	// A change can contain several steps. If the step with the edit, or a later step of the change,
	// adds a record, then the new Pos identifies the edited contents, and the edit does not set
	// Edit. Edit is also false in the changes that the engine delivers again after the database is
	// reopened (see Origin.Repeated).
	Edit bool
}
