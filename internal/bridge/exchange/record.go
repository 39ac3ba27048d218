package exchange

import (
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Record is one item to import with bridge.DB.Put: either a record of a machine, with all of its
// metadata, or a snapshot.
type Record struct {
	// After is the seq that the machine must be at, or 0 if the machine must not exist. The record
	// is stored as number Seq. Any records in between are missing; in that case the record must
	// hold a full state, or AfterGap must be set.
	After, Seq uint64
	// Envelope is stored as given, except for From, To, State and Salt, which are derived from the
	// state. The record is rejected if From or To differs from the derived value. Payload may use a
	// different encoding than the kind does. A Version of 0 means the kind's version. A nil Seed is
	// set to the seed that Apply drew from. Separate is stored only if the record has the same time
	// as the previous one.
	record.Envelope
	// Unsummed means that Envelope.KeySum, the checksum that is stored with an idempotency key, is
	// unknown. Put then computes it as an Append does.
	Unsummed bool
	// First is the encoded state before record 1, or nil for the state that New returns.
	First []byte
	// RecordedState is the encoded state after a recorded event, in the event's version, or nil. It
	// requires History. The event is stored with that state, whatever Apply gives.
	RecordedState []byte
	// Snapshot is set if the Record represents a snapshot. If Seq equals After, it becomes the
	// snapshot at After, and a nil State means the machine's current state. Otherwise the machine's
	// log starts with this snapshot, at Seq.
	Snapshot *record.Snapshot
	// Initial is the snapshot from before record 1. It is set if the machine still has that
	// snapshot, although the machine's log begins later, at Snapshot. Only its Version, Phase and
	// State are set.
	Initial *record.Snapshot
	// History means that a savepoint database has already accepted the record. Check is not called
	// for it, and it may belong to a version of the kind that the application cannot read.
	History bool
	// AfterGap means that earlier records are missing, so that the state before this one is not
	// known. An event is stored without being applied, and a Snapshot supplies the state again.
	AfterGap bool
	// Prunable means that a Snapshot at which the log begins may be pruned later, instead of being
	// pinned. It is set for a kind that normally uses the strategy SnapshotOnly.
	Prunable bool
	// Unknown is non-nil while the application cannot compute the machine's state, and gives the
	// reason. Put updates the field, and the caller must copy it to the machine's next Record.
	Unknown error
	// Confirmed is the latest seq whose state the input has supplied, or that the machine had before
	// the import. Put has computed any later snapshots.
	Confirmed uint64
	// Put sets OtherRules if the record's version may have had other rules than the kind has now. It
	// sets Differs if it rejects an exported move, or if a snapshot overrides the replayed state. So
	// Differs without OtherRules is a changed rule that no version declares. For an event with a
	// RecordedState, Differs means that Apply gives another state.
	OtherRules, Differs bool
	// Invalid is set by Put if Validate rejects the state after a record of an export.
	Invalid bool
}
