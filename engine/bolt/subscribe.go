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
	"github.com/liap-tui/savepoint/internal/format"
)

// changeStream numbers what is committed and passes it on to the subscriber. Its methods do nothing if there is none.
//
// The first byte of Change.Bytes says what follows: a group, as the journal has it, or values of the small buckets.
type changeStream struct {
	to     engine.Subscriber
	logged bool   // there is a journal: without one the lsn says nothing
	bytes  []byte // scratch buffer for a change

	mu     sync.Mutex
	number uint64 // of the newest change
	lsn    uint64 // of the newest group
}

const (
	changeGroup  = 'g'
	changeValues = 'v'

	maxChange   = 64 << 20 // a longer change is not passed on: the subscriber needs a new copy
	mostScratch = 1 << 20  // a longer scratch buffer is not kept
)

// lastOpening is what a file says of the opening before.
type lastOpening struct {
	id           uint64 // of its era
	checkpointed uint64 // the lsn up to which the buckets hold its groups
	repaired     bool   // this opening has changed what that one has left
}

// subscribe starts to pass on what is committed. First come the groups that the last process has left in the journal, so that a subscriber that
// got its changes can go on where they end, then all notes and eras, which are not in the journal.
func subscribe(o *opening) error {
	e := o.e
	if e.opt.subscriber == nil || e.opt.readOnly || e.report.ReadOnly != nil {
		return nil
	}
	e.changes.to, e.changes.logged, e.changes.lsn = e.opt.subscriber, e.journal != nil, o.last.checkpointed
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
	origin := engine.Origin{Store: o.found.identity.id, Before: o.last.id, LSN: o.last.checkpointed, Repeated: uint64(len(o.entries)), Pos: o.found.counters.pos,
		History: &engine.History{Eras: slices.Clone(e.counts.eras), Last: e.counters.pos}, Made: o.found.identity.public(nil).Made}
	if n := len(e.counts.eras); n > 0 {
		origin.Opening = e.counts.eras[n-1].ID
	}
	if o.last.repaired || e.opt.adoptCopy || e.report.MetaDamaged || len(state) > maxChange {
		origin.Before = 0
	}
	e.changes.to.Opened(origin)
	var r journalRecord
	for i, entry := range o.entries {
		pos := e.counters.pos
		if i+1 < len(o.entries) {
			var next format.GroupHeader
			if _, err := next.Cut(o.entries[i+1].payload); err != nil {
				return err
			}
			pos = next.Pos
		}
		r.payload = entry.payload
		r.pack(&e.opt, math.MaxInt64)
		e.changes.group(&r, entry.lsn, pos, false)
	}
	if len(state) > maxChange {
		state = nil
	}
	e.changes.pass(e.changes.lsn, engine.Change{Pos: e.counters.pos, Bytes: state})
	return nil
}

// group passes on a group that the journal has.
func (s *changeStream) group(r *journalRecord, lsn, pos uint64, edit bool) {
	if s.to == nil {
		return
	}
	s.bytes = r.group.AppendTo(append(s.bytes[:0], changeGroup))
	s.pass(lsn, engine.Change{Pos: pos, Bytes: s.bytes, Edit: edit})
	if cap(s.bytes) > mostScratch {
		s.bytes = nil
	}
}

// direct passes on the steps that a transaction has stored. A copy of the file from before cannot take them where a head was damaged:
// what the file makes up for it, the copy would make up in another way.
func (s *changeStream) direct(b *batch, lsn uint64) {
	if s.to == nil {
		return
	}
	pos := b.ledger.counters.pos
	if b.ledger.damaged || len(b.record.payload) > maxChange {
		s.pass(lsn, engine.Change{Pos: pos, Edit: b.ledger.edit})
		return
	}
	b.record.pack(b.opt, math.MaxInt64)
	s.group(b.record, lsn, pos, b.ledger.edit)
}

// note passes on the stored value of a note, nil if it was removed.
func (s *changeStream) note(pos uint64, name string, stored []byte) {
	if s.to == nil {
		return
	}
	v := storedValue{op: opPut, bucket: sumMeta, key: noteKey(name), value: stored}
	if stored == nil {
		v.op = opRemove
	}
	s.pass(s.lsn, engine.Change{Pos: pos, Bytes: v.append([]byte{changeValues})})
}

// pass passes on the next change. lsn is that of the newest group then.
func (s *changeStream) pass(lsn uint64, c engine.Change) {
	s.mu.Lock()
	s.number++
	s.lsn, c.Number = lsn, s.number
	s.mu.Unlock()
	c.Time = time.Now()
	if s.logged {
		c.LSN = lsn
	}
	s.to.Committed(c)
}

// upTo returns the number of the newest change that the buckets hold, when they hold the groups up to lsn. The caller keeps transactions from
// running: so each change since is a group, and there is one for each lsn.
func (s *changeStream) upTo(lsn uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.to == nil || !s.logged {
		return s.number
	}
	return s.number + lsn - s.lsn // the newest group may not have been passed on yet
}

// storedValue is a change of a bucket that has few values.
type storedValue struct {
	op, bucket byte // the number of the bucket, as in the sums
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
	v.op, v.bucket, b = b[0], b[1], b[2:]
	for _, part := range []*[]byte{&v.key, &v.value} {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return v, nil, errValues
		}
		*part, b = b[k:k+int(n)], b[k+int(n):]
	}
	return v, b, nil
}

var errValues = errors.New("the values end early")
