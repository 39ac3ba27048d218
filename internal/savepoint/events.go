package savepoint

import (
	"math/rand/v2"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Meta is the metadata that the library stores with an event.
type Meta struct {
	Kind, ID string
	Seq      uint64 // number of the record within its machine: 1, 2, 3, ...
	Pos      uint64 // position in the order of all records of the database; 0 in Check and Apply
	Name     string // the event's name; names that start with "_" are built in
	Time     time.Time
	Version  Version // version of the kind that wrote the record
	Upcast   bool    // migrations converted the event from an older version of the kind
	// From and To are the machine's phases before and after the event. In Check and Apply, both are
	// the phase before the event.
	From, To string
	Actor    string
	Origin   Origin
	// Reason tells why a record holds a full state: "saved", "restored", "rebuilt", "forked",
	// "migrated" or "created". It is also "created" for an event that is a machine's first record,
	// and "redacted" for an event that Redact has changed.
	Reason       string
	Because      string // the caller's explanation for the write
	Key          string
	Cause        string
	Correlation  string
	Tags         []string
	Revision     uint64 // the revision that a Save under Versioned created; otherwise 0
	RevisionName string // empty if the revision has only a number
	Marked       uint64 // in a record written by Store.Mark, the seq of the marked record
	Error        string // in a record written by Store.Mark, the error message
	Report       string // in the record of a recovery, the report as JSON; see Store.Recoveries
	// Took is the time since the machine's previous record. It is never negative. It is 0 in Check
	// and Apply, in the records that DB.Feed returns, and if the previous record is lost.
	Took time.Duration

	// Drew reports whether the event's Apply called [Meta.Rand]. It is false in Check and Apply.
	Drew bool `msgpack:"-" json:"-"`
	// Joint reports whether the record belongs to a DB.Update that also wrote to another machine.
	// It is false in Check and Apply.
	Joint bool `msgpack:"-" json:"-"`

	draws *Draws `msgpack:"-"` // used by Rand; not stored if a state contains a Meta
}

// Rand returns the record's random number generator, for use in Apply, for example to shuffle a
// deck or roll dice. The numbers cannot be predicted before the event is appended. Every replay
// gets the same numbers, because a 16-byte seed is stored with the record if Apply calls Rand. All
// calls within one Apply return the same generator. Two records never share the same numbers, even
// in a machine created by Fork or after a RevertTo.
//
// As with everything else that Apply does, the numbers that it draws and their order must not
// change in later releases. If the history should show the outcome, such as the cards dealt,
// generate the outcome before you create the event, and store it in a field of the event.
//
// The numbers are repeatable only while the library is running Apply. Anywhere else, each call of
// Rand returns new numbers: in a Check method, on the Meta of a record that you have read, or in a
// test that calls Apply directly. Rand panics during the replay of a record whose Apply did not
// call Rand when it was appended.
//
// A test can fix the seeds with savepointtest.FixSeed.
//
// Int, Uint, NormFloat64, ExpFloat64 and floating-point arithmetic can give different results on
// different CPU architectures. If a database may move between architectures, prefer IntN, Perm and
// Shuffle. See docs/internals/FORMAT.md.
func (m Meta) Rand() *rand.Rand {
	if m.draws != nil {
		switch m.draws.State.Load() {
		case DrawsOpen:
			return m.draws.rand(&m)
		case drawsNone:
			panic(errNoDraws)
		}
	}
	return new(Draws).rand(&m)
}

// Origin describes where an event came from.
type Origin uint8

// The origins.
const (
	OriginUser Origin = iota + 1
	OriginSystem
	OriginTimeout
	OriginRecovery
	OriginAdmin
)

func (o Origin) String() string { return record.OriginName(uint8(o)) }

func (o Origin) set(w *WriteOptions) { w.Origin = o }
