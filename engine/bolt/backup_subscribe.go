package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// changeStream numbers the committed changes and publishes them to the subscriber. Its methods do
// nothing if there is no subscriber.
//
// The first byte of Change.Bytes specifies what follows: a group in the journal's encoding, or a
// list of changes to notes and eras (see storedValue).
type changeStream struct {
	to     engine.Subscriber
	logged bool   // there is a journal; without one, lsn is meaningless
	bytes  []byte // scratch buffer for a change

	// publishing is held from before a journaled group enters the memtable, where a checkpoint can
	// find it, until the subscriber has received it.
	publishing pace.Mutex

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

// lastOpening is what the file records about the previous time it was opened.
type lastOpening struct {
	id           uint64 // the ID of the era that began then
	checkpointed uint64 // the LSN up to which its groups are in the buckets
	repaired     bool   // this Open has repaired or upgraded the file
	copied       bool   // the file is a copy, or may have been copied before that opening ended
	journal      bool   // that opening used a journal

	restored restoredFrom // set if the file is unchanged since a restore
}

// subscribe starts publishing commits to the subscriber. It first publishes again the groups that
// the previous process left in the journal, because the subscriber may not have received all of
// them from that process. Then it publishes all notes and eras, which are not journaled.
func subscribe(o *opening) error {
	e := o.e
	if e.opt.subscriber == nil || e.opt.readOnly || e.report.ReadOnly != nil {
		return nil
	}
	e.changes.to = e.opt.subscriber
	e.changes.logged = e.journal != nil
	e.changes.lsn = o.last.checkpointed
	state := []byte{changeValues}
	err := e.view(func(tx *txn) error {
		for _, t := range []*tree{&tx.meta, &tx.history} {
			clearing := storedValue{op: opClear, bucket: byte(t.number)}
			state = clearing.append(state)
			cur := t.cursor()
			for k, v := cur.first(); k != nil; k, v = cur.next() {
				if t.number == sumMeta && !bytes.HasPrefix(k, []byte(metaNote)) {
					continue
				}
				put := storedValue{op: opPut, bucket: byte(t.number), key: k, value: v}
				state = put.append(state)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	origin := engine.Origin{
		Store:    o.found.identity.id,
		Before:   o.last.id,
		LSN:      o.last.checkpointed,
		Repeated: uint64(len(o.entries)),
		Pos:      o.found.counters.pos,
		History:  &engine.History{Eras: slices.Clone(e.counts.eras), Last: e.counters.pos},
		Made:     o.found.identity.public(nil).Made,
		Logged:   e.changes.logged,
	}
	if n := len(e.counts.eras); n > 0 {
		origin.Opening = e.counts.eras[n-1].ID
	}
	bothJournaled := o.last.journal && e.changes.logged
	if o.last.copied && !bothJournaled { // No LSN shows what the copy lacks.
		origin.Before = 0
	}
	if from := o.last.restored; from.change > 0 {
		origin.Before = from.opening
		origin.Restored = from.change
	}
	mayHaveDiverged := o.last.repaired || e.opt.adoptCopy || e.report.MetaDamaged
	if mayHaveDiverged || len(state) > maxChange {
		origin.Before = 0
		origin.Restored = 0
	}
	e.changes.to.Opened(origin)
	var r journalRecord
	for i, entry := range o.entries {
		pos := e.counters.pos
		if i+1 < len(o.entries) {
			var next format.GroupHeader
			if _, err := next.Cut(o.entries[i+1].Payload); err != nil {
				return err
			}
			pos = next.Pos
		}
		r.payload = entry.Payload
		r.pack(&e.opt, math.MaxInt64)
		e.changes.group(&r, entry.LSN, pos, false)
	}
	if len(state) > maxChange {
		state = nil
	}
	lsn := max(e.changes.lsn, o.found.journal.checkpointed) // see planFreshRing
	e.changes.publish(lsn, engine.Change{Pos: e.counters.pos, Bytes: state})
	return nil
}

// group publishes a journaled group.
func (s *changeStream) group(r *journalRecord, lsn, pos uint64, edit bool) {
	if s.to == nil {
		return
	}
	s.bytes = r.group.AppendTo(append(s.bytes[:0], changeGroup))
	s.publish(lsn, engine.Change{Pos: pos, Bytes: s.bytes, Edit: edit})
	if cap(s.bytes) > mostScratch {
		s.bytes = nil
	}
}

// direct publishes steps that were stored directly in the buckets, bypassing the journal.
//
// If a step involved a corrupt head, the change is published without its bytes, so the subscriber
// needs a new copy of the file. The step was applied to a substitute for the corrupt head (see
// ledger.substituteHead). An older copy has a different head for that machine, and could not apply
// the step correctly. A change that is larger than maxChange is also published without its bytes.
func (s *changeStream) direct(b *batch, lsn uint64) {
	if s.to == nil {
		return
	}
	pos := b.ledger.counters.pos
	if b.ledger.damaged || len(b.record.payload) > maxChange {
		s.publish(lsn, engine.Change{Pos: pos, Edit: b.ledger.edit})
		return
	}
	b.record.pack(b.opt, math.MaxInt64)
	s.group(b.record, lsn, pos, b.ledger.edit)
}

// note publishes the stored value of a note, which is nil if the note was removed.
func (s *changeStream) note(pos uint64, name string, stored []byte) {
	if s.to == nil {
		return
	}
	v := storedValue{op: opPut, bucket: sumMeta, key: noteKey(name), value: stored}
	if stored == nil {
		v.op = opRemove
	}
	s.publish(s.lsn, engine.Change{Pos: pos, Bytes: v.append([]byte{changeValues})})
}

// publish publishes the next change. lsn is the LSN of the latest group at that point.
func (s *changeStream) publish(lsn uint64, c engine.Change) {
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

// upTo returns the number of the latest change that the buckets contain, given that they contain
// the groups up to lsn. The caller must block write transactions. Every later change is then a
// journaled group, so change numbers and LSNs advance together.
//
// upTo waits until the subscriber has received that change. Otherwise a continuous backup could
// store a full copy before the log that leads up to it.
func (s *changeStream) upTo(lsn uint64) uint64 {
	s.publishing.Lock()
	defer s.publishing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil || !s.logged {
		return s.number
	}
	return s.number - (s.lsn - lsn)
}

// storedValue is one change to a note or an era, in the form in which it is published.
type storedValue struct {
	op, bucket byte // bucket is numbered as for the checksums
	key, value []byte
}

const (
	opClear  = iota // remove all notes, or all eras
	opPut           // put a value, as it is stored
	opRemove        // remove a value
)

func (v *storedValue) append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, v.op, v.bucket), uint64(len(v.key)))
	b = binary.AppendUvarint(append(b, v.key...), uint64(len(v.value)))
	return append(b, v.value...)
}

// cutStoredValue reads the first value of b, and returns the rest.
func cutStoredValue(b []byte) (v storedValue, rest []byte, err error) {
	if len(b) < 2 {
		return v, nil, errValues
	}
	v.op = b[0]
	v.bucket = b[1]
	b = b[2:]
	for _, part := range []*[]byte{&v.key, &v.value} {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return v, nil, errValues
		}
		end := k + int(n)
		*part = b[k:end]
		b = b[end:]
	}
	return v, b, nil
}

var errValues = errors.New("the change's list of keys and values is truncated")
