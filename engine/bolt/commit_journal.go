package bolt

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
)

// commit implements [Engine.Commit] with a journal: the group becomes one journal record. A group
// bypasses the journal (see commitDirect) if it does not fit, or if it contains something that a
// journal record cannot express: a purge or another erasure, a trim, restored events, or a write to
// a machine with a corrupt head. The caller must hold Engine.writing.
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
	g := j.group
	defer g.End()
	foundAll, err := g.Begin(e.counters, steps)
	if err != nil {
		return err
	}
	if !foundAll {
		if err := e.view(g.ReadHeads); err != nil {
			return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
		}
	}
	if g.Ledger.Damaged {
		return j.commitDirect(steps, out, false)
	}
	g.Build(steps, out)
	if !g.Ledger.Dirty {
		return nil
	}
	g.Record.Pack(j.place.Head.Segment)
	j.throttle.delay(j)
	if j.overBudget() {
		j.awaitCheckpoint()
	}
	place, err := j.journal.Load().Append(&g.Record.Group)
	for _, makeSpace := range []func(){j.awaitCheckpoint, j.awaitLarger} {
		if !errors.Is(err, journal.ErrFull) {
			break
		}
		makeSpace()
		if err := e.writableErr(); err != nil {
			return err
		}
		place, err = j.journal.Load().Append(&g.Record.Group)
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
	j.latestGroup.Store(time.Now().UnixNano())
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
	g := j.group
	l := &g.Ledger
	e.changes.Publishing.Lock()
	defer e.changes.Publishing.Unlock()
	e.counts.willReach(l.Counters.Pos)
	e.memtable.Add(memtable.Entry{LSN: lsn, Payload: g.Record.Payload}, g.Record.Spans)
	g.CacheHeads()
	e.setCounters(l.Counters)
	e.counts.add(l.CountChanges())
	e.changes.Group(g.Record, lsn, l.Counters.Pos, l.Edit)
}

// journalable reports whether the steps can be expressed as a journal record that fits in a
// segment. If not, larger reports whether a larger journal would help.
func (j *journalWriter) journalable(steps []engine.Step) (ok, larger bool) {
	for i := range steps {
		for k := range steps[i].Writes {
			if w := &steps[i].Writes[k]; w.Purge || w.Erase || w.TrimTo > 0 || len(w.Restore) > 0 {
				return false, false
			}
		}
	}
	var u memtable.Unstored
	u.Add(steps)
	ok = u.Bytes < j.place.Head.Segment
	return ok, !ok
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
	unfinished := j.ahead.LSN != 0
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
	defer b.End()
	clear(out)
	entries := e.memtable.Freeze().Entries()
	lsn := j.journal.Load().Next()
	var counts layout.Counts
	err := e.update(func(tx *buckets.Tx) error {
		if err := j.replay(tx, entries); err != nil {
			return err
		}
		if b.Ledger.Counters != e.counters {
			err := fmt.Errorf("%w: after replaying the journal, the file's counters are %+v, expected %+v", layout.ErrJournalDiffers, b.Ledger.Counters, e.counters)
			e.halt(err)
			return err
		}
		if !b.TakeAll(steps, out) {
			return errNoStep
		}
		e.counts.willReach(b.Ledger.Counters.Pos)
		err := e.storeBatch(tx)
		if err == nil {
			counts, err = layout.ReadCounts(tx)
		}
		if err != nil {
			return err
		}
		return layout.PutJournalState(tx, lsn, j.place.Salt)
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
	j.group.Bypassed(b)
	e.setCounters(b.Ledger.Counters)
	e.counts.set(counts)
	e.changes.Direct(b, lsn)
	if err := j.journal.Load().Bypass(lsn); err != nil { // the journal is no longer writable, but these steps are durable
		e.halt(err)
	}
	return nil
}
