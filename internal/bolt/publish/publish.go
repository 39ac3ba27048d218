package publish

import (
	"math"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/batch"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Stream numbers the committed changes and publishes them to the subscriber. Its methods do
// nothing if there is no subscriber.
//
// The first byte of Change.Bytes specifies what follows: a group in the journal's encoding, or a
// list of changes to notes and eras (see ValueChange).
type Stream struct {
	to     engine.Subscriber
	logged bool   // there is a journal; without one, lsn is meaningless
	bytes  []byte // scratch buffer for a change

	// Publishing is held from before a journaled group enters the memtable, where a checkpoint can
	// find it, until the subscriber has received it.
	Publishing pace.Mutex

	mu     sync.Mutex
	number uint64 // of the latest change
	lsn    uint64 // of the latest group
}

const (
	changeGroup  = 'g'
	changeValues = 'v'

	maxChange = 64 << 20 // a larger change is not published, and the subscriber needs a new copy
)

var mostScratch = threshold.New("bolt.mostScratch", 1<<20, 64) // a longer scratch buffer is not kept

// Start makes s publish to a subscriber. logged says whether there is a journal, and lsn is the LSN of
// the latest group that will not be published.
func (s *Stream) Start(to engine.Subscriber, logged bool, lsn uint64) {
	s.to, s.logged, s.lsn = to, logged, lsn
}

// State publishes the result of NotesAndEras. The LSNs up to lsn count as used from then on.
func (s *Stream) State(lsn, pos uint64, state []byte) {
	s.publish(max(s.lsn, lsn), engine.Change{Pos: pos, Bytes: state})
}

// Rewritten publishes an empty change, after values have been re-encrypted. Without it, the
// continuous backup of an idle database would not notice that its full copies no longer match the
// file.
func (s *Stream) Rewritten(pos uint64) {
	if s.to != nil {
		s.publish(s.lsn, engine.Change{Pos: pos, Bytes: []byte{changeValues}})
	}
}

// Group publishes a journaled group.
func (s *Stream) Group(r *batch.Record, lsn, pos uint64, edit bool) {
	if s.to == nil {
		return
	}
	s.bytes = r.Group.AppendTo(append(s.bytes[:0], changeGroup))
	s.publish(lsn, engine.Change{Pos: pos, Bytes: s.bytes, Edit: edit})
	if cap(s.bytes) > mostScratch {
		s.bytes = nil
	}
}

// Direct publishes steps that were stored directly in the buckets, bypassing the journal.
//
// If a step involved a corrupt head, the change is published without its bytes, so the subscriber
// needs a new copy of the file. The step was applied to a substitute for the corrupt head (see
// batch.Ledger.substituteHead). An older copy has a different head for that machine, and could not apply
// the step correctly. A change that is larger than maxChange is also published without its bytes.
func (s *Stream) Direct(b *batch.Batch, lsn uint64) {
	if s.to == nil {
		return
	}
	pos := b.Ledger.Counters.Pos
	if b.Ledger.Damaged || len(b.Record.Payload) > maxChange {
		s.publish(lsn, engine.Change{Pos: pos, Edit: b.Ledger.Edit})
		return
	}
	b.Record.Pack(math.MaxInt64)
	s.Group(b.Record, lsn, pos, b.Ledger.Edit)
}

// Note publishes the stored value of a note, which is nil if the note was removed.
func (s *Stream) Note(pos uint64, name string, stored []byte) {
	if s.to == nil {
		return
	}
	v := ValueChange{op: opPut, bucket: buckets.MetaNumber, key: layout.NoteKey(name), value: stored}
	if stored == nil {
		v.op = opRemove
	}
	s.publish(s.lsn, engine.Change{Pos: pos, Bytes: v.append([]byte{changeValues})})
}

// publish publishes the next change. lsn is the LSN of the latest group at that point.
func (s *Stream) publish(lsn uint64, c engine.Change) {
	s.mu.Lock()
	s.number++
	s.lsn = lsn
	c.Number = s.number
	s.mu.Unlock()
	c.Time = time.Now()
	if s.logged {
		c.LSN = lsn
	}
	s.to.Committed(c)
}

// UpTo returns the number of the latest change that the buckets contain, given that they contain
// the groups up to lsn. The caller must block write transactions. Every later change is then a
// journaled group, so change numbers and LSNs advance together.
//
// UpTo waits until the subscriber has received that change. Otherwise a continuous backup could
// store a full copy before the log that leads up to it.
func (s *Stream) UpTo(lsn uint64) uint64 {
	s.Publishing.Lock()
	defer s.Publishing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil || !s.logged {
		return s.number
	}
	return s.number - (s.lsn - lsn)
}
