package batch

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Ledger validates the steps of one group and assigns their machine numbers and positions. Each
// step is checked against the heads that result from the steps accepted before it. A ledger does
// not modify the file.
type Ledger struct {
	opt *Options
	tx  *buckets.Tx // where heads are read; nil between transactions

	Counters layout.Counters // after the last accepted step
	from     uint64          // the last position before the group
	Dirty    bool            // at least one step was accepted
	Edit     bool            // see engine.Change.Edit
	Erased   bool            // an accepted step has purged a machine, or has Write.Erase
	Damaged  bool            // the group uses a machine whose head is corrupt
	full     error           // if not nil, the error for every step that frees no space

	machines map[string]*machineState // the machines that were looked up, by key
	prepared []*machineState          // the machine of each write of the group; if empty, they are looked up
	taken    int                      // how many of prepared belong to earlier steps
	touched  []*machineState          // the values of machines, in the order of their first use
	spare    []*machineState          // zeroed, for reuse
	owners   []*machineState          // one per write of the step that was checked last
	pos      []uint64                 // free memory for the results of the next steps
	change   layout.Counts            // result of CountChanges
	phases   layout.PhaseNames
	key      []byte // scratch
}

// machineState is the ledger's view of one machine that a group reads or changes.
type machineState struct {
	key    string
	head   layout.Head // after the steps accepted so far; number 0 if nothing of the machine can be found
	before layout.Head // in the file, before the group

	exists    bool
	changed   bool
	stored    bool  // the file has a head for the key
	lost      bool  // the head in the file is corrupt
	rejection error // why the machine cannot be written; nil if it can

	// Used only by a batch, which stores the group in the buckets.
	trimTo       uint64 // events up to this seq are removed; 0 = none
	trimBlocks   bool   // blocks of the file up to trimThrough are removed
	trimThrough  uint64
	replaced     map[uint64]pendingEvent // the events that replace others in place, by seq
	outdated     []uint64                // the first seqs of the file's blocks with those others
	events, next int                     // the number of its events in the group, and the index of the next one in blockWriter.order

	mem *memtableMachine // used only by a Group: the machine in the memtable
}

// begin starts a group, with c as the counters before it.
func (l *Ledger) begin(c layout.Counters) {
	l.Counters = c
	l.from = c.Pos
	l.Damaged = false
	l.Edit = false
	l.Erased = false
	if l.machines == nil {
		l.machines = map[string]*machineState{}
		l.phases = layout.PhaseNames{}
	}
}

// end finishes the group. It clears all references to the caller's data and to the transaction, and
// keeps the ledger's memory for the next group.
func (l *Ledger) end() {
	if len(l.machines) > 0 {
		clear(l.machines)
	}
	clear(l.prepared)
	l.prepared = l.prepared[:0]
	l.taken = 0
	for _, m := range l.touched {
		*m = machineState{}
	}
	l.spare = append(l.spare, l.touched...)
	if len(l.spare) > maxSpare {
		l.spare = nil
	}
	clear(l.touched)
	clear(l.owners[:cap(l.owners)])
	l.touched = l.touched[:0]
	l.owners = l.owners[:0]
	l.tx = nil
	l.Dirty = false
	l.full = nil
}

// take accepts a step or rejects it with an error. A rejected step changes nothing.
func (l *Ledger) take(s *engine.Step) error {
	var prepared []*machineState
	if len(l.prepared) > 0 {
		prepared = l.prepared[l.taken:][:len(s.Writes)]
		l.taken += len(s.Writes)
	}
	if err := l.check(s, prepared); err != nil {
		return err
	}
	if len(s.Writes) > cap(l.pos)-len(l.pos) {
		l.pos = make([]uint64, 0, max(512, len(s.Writes)))
	}
	before := l.Counters.Pos
	for i := range s.Writes {
		w := &s.Writes[i]
		m := l.owners[i]
		l.Edit = l.Edit || editsStoredData(w)
		l.Erased = l.Erased || w.Erase || (w.Purge && m.exists)
		if w.Purge {
			l.purge(m)
		} else {
			l.apply(w, m)
		}
		l.pos = append(l.pos, m.head.Pos)
		l.Dirty = true
	}
	l.Edit = l.Edit && l.Counters.Pos == before
	return nil
}

// editsStoredData reports whether w purges its machine, trims or restores events, or drops
// snapshots without storing any.
func editsStoredData(w *engine.Write) bool {
	if w.Purge || w.TrimTo > 0 || len(w.Restore) > 0 {
		return true
	}
	return len(w.Drop) > 0 && len(w.Snapshots) == 0
}

// positions returns, for each write of s, the position of its machine's head after the write. s
// must be the step that take accepted last. The caller may retain the result.
func (l *Ledger) positions(s *engine.Step) []uint64 {
	n := len(s.Writes)
	p := l.pos[:n:n]
	l.pos = l.pos[n:]
	return p
}

// check returns an error if a step cannot be accepted. It sets l.owners to the state of each
// write's machine. Those states are taken from prepared, or are looked up by key if prepared is
// empty.
func (l *Ledger) check(s *engine.Step, prepared []*machineState) error {
	if err := s.Check(); err != nil {
		return err
	}
	if err := l.checkSizes(s); err != nil {
		return err
	}
	if l.full != nil && !FreesSpace(s) {
		return l.full
	}
	l.owners = l.owners[:0]
	for i := range s.Writes {
		w := &s.Writes[i]
		var m *machineState
		if len(prepared) > 0 {
			m = prepared[i]
		} else {
			m = l.machine(w.Machine)
		}
		l.owners = append(l.owners, m)
		if m.rejection != nil {
			return m.rejection
		}
		token := m.head.Token
		if m.lost && token == [16]byte{} {
			token = w.Was
		}
		if err := w.Conflict(m.head.Seq, token); err != nil {
			return err
		}
	}
	return nil
}

// checkSizes runs the checks that do not depend on a machine's head: the step must be within the
// engine's size limits, and must not overflow the position counter.
func (l *Ledger) checkSizes(s *engine.Step) error {
	if err := Limits(l.opt.Records).Check(s); err != nil {
		return err
	}
	left := engine.MaxSeq - min(l.Counters.Pos, engine.MaxSeq)
	for i := range s.Writes {
		w := &s.Writes[i]
		if w.Purge {
			continue
		}
		n := w.Seq - w.Expect + 1 // apply may give a machine without a position a new one
		if n > left {
			return fmt.Errorf("%w: machine %q: the database has too few unused record positions left for a write from seq %d to %d", engine.ErrTooLarge, w.Machine, w.Expect, w.Seq)
		}
		left -= n
	}
	return nil
}

// machine returns the state of a machine after the steps accepted so far.
func (l *Ledger) machine(key string) *machineState {
	if m := l.machines[key]; m != nil {
		return m
	}
	m := l.newMachine(key)
	l.machines[key] = m
	l.read(m)
	return m
}

// newMachine returns an empty state for a machine, which describes a machine that does not exist.
// It adds the state to l.touched, but not to l.machines.
func (l *Ledger) newMachine(key string) *machineState {
	var m *machineState
	if n := len(l.spare); n > 0 {
		m = l.spare[n-1]
		l.spare = l.spare[:n-1]
	} else {
		m = new(machineState)
	}
	m.key = key
	l.touched = append(l.touched, m)
	return m
}

// read loads m from the machine's head in the file.
func (l *Ledger) read(m *machineState) {
	l.key = append(l.key[:0], m.key...)
	b := l.tx.Machines.Get(l.key)
	if b == nil {
		return
	}
	m.stored = true
	m.exists = true
	h, err := layout.OpenHead(b, l.key, l.opt.Keys)
	switch {
	case errors.Is(err, format.ErrNewer) || errors.Is(err, format.ErrTooLong) || errors.Is(err, format.ErrKey):
		m.rejection = &engine.Damage{Machine: m.key, Part: "head", Why: err}
	case err != nil:
		l.substituteHead(m, h.Number)
	default:
		m.head = h
		l.phases.Set(&m.head, h.Bytes)
	}
	m.before = m.head
}

// substituteHead gives m a substitute for its corrupt head, so that a recovery can write to the
// machine. The substitute has the seq of the latest event or snapshot stored under the machine
// number, corrupt or not. That must be the last seq that a load delivers, because the write expects
// it. number is 0 if it could not be read from the corrupt head, and the substitute is then empty.
func (l *Ledger) substituteHead(m *machineState, number uint64) {
	m.lost = true
	l.Damaged = true
	if number == 0 || number > l.Counters.Number {
		return
	}
	m.head = layout.Head{Number: number, Trims: rand.Uint32(), Edits: rand.Uint32()}
	if seq, ok := l.lastValue(&l.tx.Events, number); ok {
		r := layout.BlockReader{}
		if b, err := r.Read(l.tx, number, seq); err == nil {
			seq = b.Last
		}
		m.head.Seq = seq
	}
	seq, ok := l.lastValue(&l.tx.Snapshots, number)
	if !ok { // a lost base may have a copy
		seq, _ = l.lastValue(&l.tx.Bases, number)
	}
	m.head.Seq = max(m.head.Seq, seq)
}

// lastValue returns the seq in the key of a machine's last value in t, if it has one.
func (l *Ledger) lastValue(t *buckets.Tree, number uint64) (seq uint64, found bool) {
	cur := t.Cursor()
	l.key = buckets.AppendValueAfter(l.key[:0], number, engine.All)
	k, v := cur.Before(l.key)
	for bytes.HasPrefix(k, l.key[:8]) && !buckets.HeaderMatchesKey(k, v) && buckets.Intact(v) { // skip the machine's corrupt keys
		k, v = cur.Prev()
	}
	n, seq, _, ok := buckets.SplitValueKey(k)
	if !ok || n != number {
		return 0, false
	}
	return seq, true
}

// purge updates m and the counters for an accepted write that purges the machine.
func (l *Ledger) purge(m *machineState) {
	if m.exists {
		l.Counters.Machines--
	}
	m.head = layout.Head{}
	m.exists = false
	m.changed = true
	m.trimTo = 0
	m.replaced = nil
	m.lost = false
}

// apply updates the head of a machine for an accepted write.
func (l *Ledger) apply(w *engine.Write, m *machineState) {
	if !m.exists {
		l.Counters.Machines++
	}
	h := &m.head
	if h.Number == 0 {
		l.Counters.Number++
		*h = layout.Head{Number: l.Counters.Number}
	}
	m.exists = true
	m.changed = true
	l.Counters.Pos += w.Seq - w.Expect
	if w.Seq > w.Expect {
		h.Pos = l.Counters.Pos
	} else if m.lost && h.Pos == 0 { // its position is unknown, so assign a new one
		l.Counters.Pos++
		h.Pos = l.Counters.Pos
	}
	h.Kind = w.Kind
	h.Schema = w.Schema
	h.Seq = w.Seq
	h.Token = w.Token
	h.Bytes = w.Head
	l.phases.Set(h, w.Head)
}

// adoptHead is used during a replay of the journal. If m's head in the file is corrupt, adoptHead
// substitutes the head that the journaled write w expects to find. This is safe because the head
// was valid when w was accepted, and w replaces it anyway.
func (l *Ledger) adoptHead(m *machineState, w *format.StepWrite) {
	damaged := m.lost
	if m.rejection != nil {
		damaged = !errors.Is(m.rejection, format.ErrNewer)
	}
	if !damaged || w.Expect == 0 {
		return
	}
	l.opt.Logger.Warn("a machine's stored head is corrupt; replacing it with the newer one from the journal, so no write is lost", "file", l.opt.Path, "machine", m.key)
	m.head = layout.Head{Number: w.Number, Seq: w.Expect, Pos: w.Pos - (w.Seq - w.Expect), Trims: rand.Uint32(), Edits: rand.Uint32()}
	m.before = m.head
	m.lost = false
	m.rejection = nil
}

// CountChanges returns how the accepted steps change the numbers of machines by kind, version and
// phase. The result is valid until the next call.
func (l *Ledger) CountChanges() layout.Counts {
	clear(l.change)
	count := func(h *layout.Head, by int64) {
		if l.change == nil {
			l.change = layout.Counts{}
		}
		l.change[h.Group()] += by
	}
	for _, m := range l.touched {
		if !m.changed {
			continue
		}
		countedAsBefore := m.stored && m.exists && m.before.Group() == m.head.Group()
		if countedAsBefore {
			continue
		}
		if m.stored {
			count(&m.before, -1)
		}
		if m.exists {
			count(&m.head, 1)
		}
	}
	return l.change
}

// maxSpare is how many machineStates are kept for the next group.
var maxSpare = threshold.New("bolt.maxSpare", 1024, 1)

// FreesSpace reports whether a step may use the reserve. That is so if each of its writes purges,
// deletes or trims a machine, or adds no events and no snapshots.
func FreesSpace(s *engine.Step) bool {
	for i := range s.Writes {
		w := &s.Writes[i]
		removesData := w.Purge || w.Deleted || w.TrimTo != 0
		addsData := len(w.Events) > 0 || len(w.Snapshots) > 0
		if addsData && !removesData {
			return false
		}
	}
	return true
}
