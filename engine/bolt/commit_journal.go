package bolt

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// commit implements [Engine.Commit] with a journal: the group becomes one journal record. A group
// bypasses the journal (see commitDirect) if it does not fit, or if it contains something that a
// journal record cannot express: a purge, a trim, restored events, or a write to a machine with a
// corrupt head. The caller must hold Engine.writing.
func (j *journalWriter) commit(steps []engine.Step, out []engine.Result) error {
	e := j.e
	if err := e.writableErr(); err != nil {
		return err
	}
	if j.spare.ready.Load() {
		if err := j.spare.use(j); err != nil {
			return err
		}
	}
	if ok, larger := j.journalable(steps); !ok {
		return j.commitDirect(steps, out, larger)
	}
	l := &j.ledger
	defer l.end()
	damaged, err := j.prepare(steps)
	if err != nil {
		return err
	}
	if damaged {
		return j.commitDirect(steps, out, false)
	}
	j.record.build(l, steps, out)
	if !l.dirty {
		return nil
	}
	j.record.pack(&e.opt, j.place.head.Segment)
	j.throttle.delay(j)
	if j.overBudget() {
		j.awaitCheckpoint()
	}
	place, err := j.journal.Load().Append(&j.record.group)
	for _, makeSpace := range []func(){j.awaitCheckpoint, j.awaitLarger} {
		if !errors.Is(err, journal.ErrFull) {
			break
		}
		makeSpace()
		if err := e.writableErr(); err != nil {
			return err
		}
		place, err = j.journal.Load().Append(&j.record.group)
	}
	if errors.Is(err, journal.ErrFull) || errors.Is(err, journal.ErrTooLarge) {
		larger := errors.Is(err, journal.ErrTooLarge) || j.blocked()
		return j.commitDirect(steps, out, larger)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", engine.ErrInDoubt, err)
		e.halt(err)
	} else {
		err = e.confirmFindable()
	}
	if err != nil {
		for i := range out {
			out[i].Pos = nil
		}
		return err
	}
	j.expose(place.LSN)
	j.updateClaim()
	shouldGrow := j.trackFillRate(journal.Span(place.Length))
	if shouldGrow || j.checkpointDue() {
		j.checkpointer.wake()
	}
	return nil
}

// expose passes the current group, which is durable, to readers, checkpoints and the subscriber.
func (j *journalWriter) expose(lsn uint64) {
	e := j.e
	l := &j.ledger
	e.changes.publishing.Lock()
	defer e.changes.publishing.Unlock()
	e.counts.willReach(l.counters.pos)
	e.memtable.Add(memtable.Entry{LSN: lsn, Payload: j.record.payload}, j.record.spans)
	j.cacheHeadsAndCounters(l)
	e.counts.add(l.countChanges())
	e.changes.group(&j.record, lsn, l.counters.pos, l.edit)
}

// journalable reports whether the steps can be expressed as a journal record that fits in a
// segment. If not, larger reports whether a larger journal would help.
func (j *journalWriter) journalable(steps []engine.Step) (ok, larger bool) {
	for i := range steps {
		for k := range steps[i].Writes {
			if w := &steps[i].Writes[k]; w.Purge || w.TrimTo > 0 || len(w.Restore) > 0 {
				return false, false
			}
		}
	}
	var u memtable.Unstored
	u.Add(steps)
	ok = u.Bytes < j.place.head.Segment
	return ok, !ok
}

// prepare starts a group in the ledger and loads the heads of its machines. It looks in the cache
// first, then in the memtable, then in the file.
func (j *journalWriter) prepare(steps []engine.Step) (damaged bool, err error) {
	l := &j.ledger
	l.begin(j.e.counters)
	u := j.e.memtable.Unstored()
	u.Add(steps)
	l.full = j.e.reserve.full(u)
	j.heads.group++
	var missing []*machineState
	for i := range steps {
		for k := range steps[i].Writes {
			m, found, err := j.machineOf(&steps[i].Writes[k])
			if err != nil {
				return false, err
			}
			l.prepared = append(l.prepared, m)
			if !found {
				missing = append(missing, m)
			}
		}
	}
	if len(missing) == 0 {
		return false, nil
	}
	err = j.e.view(func(tx *txn) error {
		l.tx = tx
		for _, m := range missing {
			l.read(m)
			proveEnds(tx, m.head.number)
			m.head.bytes = nil
			m.before.bytes = nil
			damaged = damaged || m.lost
		}
		l.tx = nil
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	return damaged, nil
}

// machineOf returns the machineState in which the current group tracks the machine that w writes
// to. It returns nil if the machine key is invalid. If found is false, the head is not in memory,
// and the caller must read it from the file.
func (j *journalWriter) machineOf(w *engine.Write) (m *machineState, found bool, err error) {
	l := &j.ledger
	key := w.Machine
	mem := j.heads.known(w.Memo)
	if mem == nil {
		if m := l.machines[key]; m != nil {
			return m, true, nil
		}
		if key == "" || len(key) > maxKey {
			return nil, true, nil
		}
		mem = j.heads.get(key)
	}
	if mem != nil && mem.group == j.heads.group {
		return mem.state, true, nil
	}
	m = l.newMachine(key)
	found = mem != nil
	if !found {
		l.machines[key] = m
		mem = &memtableMachine{cache: &j.heads}
		if mem.head, found, err = j.memtableHead(key); err != nil {
			return nil, false, err
		}
	}
	mem.group = j.heads.group
	mem.state = m
	m.mem = mem
	if w.Memo != nil {
		w.Memo.Known = mem
	}
	if found {
		m.head = mem.head
		m.before = mem.head
		m.exists = true
		m.stored = true
	}
	return m, found, nil
}

// memtableHead returns the head of a machine if the memtable has one. The result omits the opaque
// bytes of Write.Head.
func (j *journalWriter) memtableHead(key string) (h storedHead, ok bool, err error) {
	ref, ok := j.e.memtable.Latest(key)
	if !ok {
		return storedHead{}, false, nil
	}
	var w format.StepWrite
	if err := w.Parse(ref.Bytes); err != nil {
		return storedHead{}, false, fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	h = headOfWrite(&w)
	j.ledger.phases.set(&h, h.bytes)
	h.bytes = nil
	return h, true, nil
}

// cacheHeadsAndCounters is called once a group is durable. It copies the group's heads and counters
// from the ledger to the head cache and the engine, where the next group finds them.
func (j *journalWriter) cacheHeadsAndCounters(l *ledger) {
	for _, m := range l.touched {
		if m.changed && m.exists {
			if m.mem == nil {
				m.mem = &memtableMachine{cache: &j.heads}
			}
			m.mem.head = m.head
			m.mem.head.bytes = nil
			j.heads.put(m.key, m.mem)
		}
	}
	clear(j.record.spans)
	j.e.counters = l.counters
	j.e.counts.setCounters(&l.counters)
}

// commitDirect commits steps directly to the buckets, bypassing the journal. One transaction
// stores what is left in the journal, stores the steps, and records the LSN reserved for the steps
// as checkpointed. This ensures that the buckets never contain anything newer than data that is
// only in the journal (rule R4 in docs/internals/DESIGN.md).
//
// If larger is set, the group did not fit, and the journal is then replaced if that would help. On
// a full disk it stays as it is.
func (j *journalWriter) commitDirect(steps []engine.Step, out []engine.Result, larger bool) error {
	replace := larger && j.replacementHelps()
	size := j.nextSize()
	if err := j.storeDirect(steps, out); err != nil || !replace {
		return err
	}
	if !slices.ContainsFunc(out, func(r engine.Result) bool { return r.Err == nil }) {
		return nil // A rejected group is no reason to grow.
	}
	j.spare.awaited.Store(true)
	defer j.spare.awaited.Store(false)
	j.targetSize.Store(size)
	j.awaitLarger() // The steps are durable, whether or not this succeeds.
	return nil
}

// replacementHelps reports whether a new journal may have space for a group that does not fit into
// the current one.
func (j *journalWriter) replacementHelps() bool {
	return j.grows() || j.shortSegments() || j.blocked()
}

// storeDirect stores the journal's groups and then the steps in the buckets.
func (j *journalWriter) storeDirect(steps []engine.Step, out []engine.Result) error {
	j.checkpointing.Lock()
	defer j.checkpointing.Unlock()
	if err := j.checkpointBeforeDirect(); err != nil {
		return err
	}
	err := j.transactDirect(steps, out)
	// A checkpoint in parts needs less space, and frees space for the steps.
	if _, all := j.e.memtable.Sizes(); all.Bytes > 0 && errors.Is(err, engine.ErrDiskFull) {
		if err := j.checkpointNow(nil, 0); err != nil {
			return err
		}
		err = j.transactDirect(steps, out)
	}
	return err
}

// checkpointBeforeDirect empties the journal if its groups cannot share the transaction of
// commitDirect: because they need more than one part, or because a checkpoint is unfinished and a
// trim would encounter events that the heads do not cover yet.
func (j *journalWriter) checkpointBeforeDirect() error {
	u := j.e.memtable.Unstored()
	unfinished := j.ahead.lsn != 0
	fitsOnePart := u.Bytes <= partBytes && u.Machines <= int64(j.e.opt.partMachines)<<mostDoublings
	if !unfinished && fitsOnePart {
		return nil
	}
	j.lastCheckpoint = time.Time{} // Frequent purges are no reason to grow the journal.
	err := j.checkpointNow(nil, mostDoublings)
	if errors.Is(err, engine.ErrDiskFull) { // That error has released the pages of a copyHold.
		err = j.checkpointNow(nil, 0)
	}
	return err
}

// transactDirect runs the transaction for commitDirect.
func (j *journalWriter) transactDirect(steps []engine.Step, out []engine.Result) error {
	e := j.e
	b := &e.batch
	defer b.end()
	clear(out)
	entries := e.memtable.Freeze().Entries()
	lsn := j.journal.Load().Next()
	var counts headCounts
	err := e.update(func(tx *txn) error {
		if err := j.replay(tx, entries); err != nil {
			return err
		}
		if b.ledger.counters != e.counters {
			err := fmt.Errorf("%w: after replaying the journal, the file's counters are %+v, expected %+v", errJournalDiffers, b.ledger.counters, e.counters)
			e.halt(err)
			return err
		}
		if !b.takeAll(steps, out) {
			return errNoStep
		}
		e.counts.willReach(b.ledger.counters.pos)
		err := b.store()
		if err == nil {
			counts, err = readCounts(tx)
		}
		if err != nil {
			return err
		}
		return putJournalState(tx, lsn, j.place.salt)
	})
	if errors.Is(err, errNoStep) {
		return nil
	}
	if err != nil {
		e.counts.setCounters(&e.counters)
		for i := range out {
			out[i].Pos = nil
		}
		return err
	}
	e.memtable.Reset()
	j.updateClaim()
	j.heads.clear()
	j.cacheHeadsAndCounters(&b.ledger)
	e.counts.set(counts)
	e.changes.direct(b, lsn)
	if err := j.journal.Load().Bypass(lsn); err != nil { // the journal is no longer writable, but these steps are durable
		e.halt(err)
	}
	return nil
}
