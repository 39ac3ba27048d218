package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Until an older version serves, a rollback can be canceled. A machine that loses anything has its
// state set aside in the same write, as a snapshot whose reason ends with the rollback's label.
// Pruning and compaction keep it, a base that replaces it inherits the label, and Rebuild recomputes
// it. Canceling reinstates that state and removes the label, unless the machine has been played
// since. It needs nothing from memory, so it is the same after a failure, on request, and after a
// restart or a crash.

// setAsideStored sets the machine's stored state aside. The draft has no records yet, and no write
// is queued.
func (d *draft) setAsideStored(ctx context.Context, label string) error {
	if d.h.Snapshot == d.seq {
		if s, err := d.db.logOf(d.m.kind, d.m.id).Snapshot(ctx, d.seq); err == nil && s != nil {
			d.relabel(s, s.Reason+label)
			return nil
		}
	}
	if d.canSnapshot() {
		return d.setAsideLive(label)
	}
	t, err := d.db.storedState(ctx, d.m.kind, d.m.id, d.seq)
	if err == nil {
		d.stateSnapshot(d.h.Version, encodedStateTail(t), record.SnapshotBeforeRollback+label, nil)
	}
	return err
}

// setAsideLive sets aside the state after the draft's latest record.
func (d *draft) setAsideLive(label string) error {
	if err := d.encodeState(); err != nil {
		return err
	}
	if !d.snaps.current {
		d.stateSnapshot(d.m.kind.packed, d.snaps.encoded, record.SnapshotBeforeRollback+label, nil)
		return nil
	}
	var s record.Snapshot
	last := len(d.snaps.made) - 1
	if err := s.Parse(d.snaps.made[last].Bytes, d.m.key); err != nil {
		return err
	}
	d.snaps.made = d.snaps.made[:last]
	d.relabel(&s, s.Reason+label)
	return nil
}

// relabel stores a snapshot again with another reason.
func (d *draft) relabel(s *record.Snapshot, reason string) {
	d.m.closedAt = 0 // Shutdown may remove only its own snapshot.
	s.Reason, d.snaps.outcome = reason, &s.Outcome
	d.addSnapshot(s)
	d.snaps.outcome = nil
}

// cancelableLabel returns the label of the kind's rollback that can still be canceled, or "".
func (db *DB) cancelableLabel(ctx context.Context, k *kind) (string, error) {
	releases, err := kindnote.ReadReleases(ctx, db.notes, k.stored)
	if err != nil || releases.Rollback == nil {
		return "", err
	}
	return releases.Rollback.Label(), nil
}

// isSetAside reports whether canceling the kind's rollback needs the machine's snapshot at seq.
func (db *DB) isSetAside(ctx context.Context, k *kind, id string, seq uint64) bool {
	s, err := db.logOf(k, id).Snapshot(ctx, seq)
	if err != nil || s == nil || s.RollbackLabel() == "" {
		return false
	}
	label, err := db.cancelableLabel(ctx, k)
	return err != nil || label == s.RollbackLabel()
}

// findAside returns the labeled snapshots that can be reinstated, oldest first. There are several if
// the rollback was repeated for a still older version. played reports that there are others. What a
// newer version has set aside under the same label does not count.
func (d *draft) findAside(ctx context.Context, label string) (aside []*record.Snapshot, played bool, err error) {
	m, log := d.m, d.db.logOf(d.m.kind, d.m.id)
	if err := m.awaitQueued(ctx); err != nil {
		return nil, false, err
	}
	_, _, err = log.read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err == nil && e.Snapshot.RollbackLabel() == label && e.Snapshot.Version <= m.kind.packed {
			aside = append(aside, e.KeepSnapshot())
		}
		return nil
	})
	if err != nil || aside == nil {
		return nil, false, err
	}
	seq, h := m.seq, m.h
	for i, s := range slices.Backward(aside) {
		then, moved := headOf(s), false
		switch {
		case seq == s.Seq+1: // the rollback's record
		case m.kind.strategy.keepsEvents() && s.Seq+1 >= m.h.Base:
			_, err = log.Walk(ctx, machinelog.Records(s.Seq+1, seq), func(e *machinelog.Entry) error {
				moved = moved || e.Err != nil || prevents(e.Record)
				return nil
			})
		case h.Deleted && h.Life == s.Life+1 && slices.Contains(s.Tags, record.TagRollback): // deleted by the rollback
		case h.Active() != then.Active() || h.Updated == h.Active(): // Only the time tells, if the clock has moved.
			moved = true
		}
		if err != nil || moved {
			return aside[i+1:], true, err
		}
		seq, h = s.Seq, then
	}
	return aside, false, nil
}

// prevents reports whether a record keeps its machine from getting an earlier state back. A further
// rollback repeats the deletion of a machine, which is then not activity.
func prevents(e *record.Envelope) bool {
	return e.Reason != reasonMigrated && e.Name != markedName && (e.Name != deletedName || e.IsActivity())
}

// missingAside returns the seq of a state from which rollback r has dropped values, and whose
// snapshot is not in aside. It returns 0 if the records that can still be replayed show none.
func (d *draft) missingAside(ctx context.Context, r *kindnote.Rollback, aside []*record.Snapshot) (uint64, error) {
	k, id := d.m.kind, d.m.id
	if d.h.Deleted || d.h.Version >= r.From || !k.strategy.keepsEvents() {
		return 0, nil
	}
	var before []uint64
	_, err := d.db.logOf(k, id).Walk(ctx, machinelog.Records(d.h.Base, d.seq).Backward(true), func(e *machinelog.Entry) error {
		switch env := e.Record; {
		case e.Err != nil || e.Pos <= r.Pos || reinstates(env):
			return engine.Stop
		case env.Reason == reasonMigrated && env.Version < r.From && !endsWrite(env) && e.Seq > 1 && (len(aside) == 0 || e.Seq <= aside[0].Seq):
			before = append(before, e.Seq-1)
		}
		return nil
	})
	for _, seq := range before {
		was, _, _, err1 := d.db.rebuild(ctx, k, id, seq, 0)
		got, _, _, err2 := d.db.rebuild(ctx, k, id, seq+1, 0)
		if err1 != nil || err2 != nil {
			continue
		}
		if enc, err := k.encode(k.value(was.st)); err == nil && !k.hasValues(got.st, enc) {
			return seq, nil
		}
	}
	return 0, err
}

// reinstate gives the machine back what rollback r has taken, and reports whether play prevents
// that. If a missing snapshot prevents it, missing is the seq of that snapshot.
func (m *migrator) reinstate(ctx context.Context, d *draft, r *kindnote.Rollback) (played bool, missing uint64, err error) {
	d.back = nil
	aside, played, err := d.findAside(ctx, r.Label())
	if len(aside) == 0 {
		played = !d.h.Deleted && (played || d.h.Version < r.From && d.h.Active() > r.Time)
	}
	if err == nil && !played {
		missing, err = d.missingAside(ctx, r, aside)
	}
	if err == nil && len(aside) > 0 {
		err = m.takeFromAside(d, r, aside)
	}
	return played, missing, err
}

// takeFromAside makes the first snapshot of aside the machine's state, and removes the labels.
func (m *migrator) takeFromAside(d *draft, r *kindnote.Rollback, aside []*record.Snapshot) error {
	for _, s := range aside {
		s.Tags = slices.DeleteFunc(s.Tags, func(tag string) bool { return d.h.Deleted && tag == record.TagRollback })
		d.relabel(s, strings.TrimSuffix(s.Reason, r.Label()))
	}
	k, s := m.kind, aside[0]
	_, st, err := (&upcaster{kind: k, id: d.m.id}).live(s.Seq, s.Version, s.State)
	if err != nil {
		return err
	}
	enc, err := k.encode(k.value(st))
	if err != nil {
		return err
	}
	if k.upcasts(d.h.Version) {
		d.keepStored(reasonMigrated) // See olderPoint.uncertain.
	}
	cause := fmt.Sprintf(record.CauseMigrated, unpackVersion(d.h.Version), k.version) + record.CauseCanceled + record.CauseRestored + strconv.FormatUint(s.Seq, 10)
	d.opt = newWriteOptions([]WriteOption{OriginSystem, Cause(cause), By(m.opt.Actor), Because(m.opt.Reason)})
	env, then, resumed := d.envelope(replacedName), headOf(s), resumption{enc: k.shown(enc)}
	env.Reason = reasonMigrated
	if d.h.Deleted || d.h.Active() != then.Active() || d.h.Timing.Postponed != then.Timing.Postponed { // TakeBack has restarted the clock.
		resumed.postponed = d.restartClock(&rebuiltState{seq: s.Seq, head: then, st: st})
	}
	if err := d.addResumed(&env, resumed); err != nil || k.strategy == EventSourced {
		return err
	}
	d.snaps.because = ""
	return d.snapshot(record.SnapshotAfterRollback, nil)
}

// reinstates reports whether a canceled rollback wrote the record.
func reinstates(e *record.Envelope) bool {
	return e.Reason == reasonMigrated && strings.Contains(e.Cause, record.CauseCanceled)
}

// reinstatedSince reports whether a canceled rollback has changed a machine that keeps no events
// after record seq.
func (d *draft) reinstatedSince(ctx context.Context, seq uint64) (bool, error) {
	if d.m.kind.upcasts(d.m.h.Version) {
		return false, nil
	}
	if err := d.m.awaitQueued(ctx); err != nil {
		return false, err
	}
	found := false
	_, err := d.db.logOf(d.m.kind, d.m.id).Walk(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		found = found || e.Err == nil && e.Seq > seq && e.Snapshot.OwnReason() == record.SnapshotAfterRollback
		return nil
	})
	return found, err
}

// cancelRollbacks cancels the stored rollback, and the one in which this process converts writes.
// They differ if another server has canceled the latter, and this one has since set states aside.
func (m *migrator) cancelRollbacks(ctx context.Context) error {
	stored, own := m.releases.Rollback, m.kind.rollback.Load()
	if own != nil && own.begun != nil && !own.begun.Is(stored) && !own.begun.Is(m.releases.Handed) {
		if err := m.cancelUnlessTakenOver(ctx, own.begun); err != nil || stored == nil {
			return err
		}
	}
	if stored != nil && stored.Started != nil {
		return m.cancelUnlessTakenOver(ctx, stored)
	}
	return m.cancelRollback(ctx, stored)
}

// cancelUnlessTakenOver is like cancelRollback, where an older Shared server may have served since
// Register checked that.
func (m *migrator) cancelUnlessTakenOver(ctx context.Context, r *kindnote.Rollback) error {
	done, err := r.TakenOver(ctx, m.db.eng, m.kind.keyOf(""), false, micros(m.db.opt.Now()))
	if err == nil && done {
		r, err = nil, kindnote.EndRollback(ctx, m.db.notes, m.kind.stored, r)
	}
	if err != nil {
		return fmt.Errorf("cancel the rollback: %w", err)
	}
	return m.cancelRollback(ctx, r)
}

// cancelRollback ends the kind's rollback, and reinstates the machines that r has changed. r may be
// nil. After an error, the remaining machines reject writes until the next attempt.
func (m *migrator) cancelRollback(ctx context.Context, r *kindnote.Rollback) error {
	db, k, rep := m.db, m.kind, m.rep
	if r != nil && r.From <= k.packed { // The older release has nothing to cancel.
		db.setRollback(k, &rollback{to: k.version, begun: r, canceling: true})
		_ = db.flush(ctx) // See rollBack.
		err := m.reinstateAll(ctx, r)
		if err == nil {
			err = kindnote.EndRollback(ctx, db.notes, k.stored, r)
		}
		if err != nil {
			return fmt.Errorf("cancel the rollback: %w; call Migrate without To to finish canceling it", err)
		}
	}
	if db.setRollback(k, nil) != nil {
		db.log.Info("the rollback of a kind was canceled", "kind", k.name, "reinstated", rep.Reinstated)
	}
	if n := len(rep.Played); n > 0 {
		db.log.Warn("machines were played during a rollback that is now canceled, so they do not get back what it dropped", "kind", k.name, "machines", n, "first", rep.Played[:min(n, maxChanges)])
	}
	return nil
}

// reinstateAll calls reinstate for the machines that were written since r began.
func (m *migrator) reinstateAll(ctx context.Context, r *kindnote.Rollback) error {
	var ids []string
	for h, err := range heads.Scan(ctx, m.db.eng, m.kind.keyOf(""), "", 0) {
		if err != nil {
			return err
		}
		if h.Err == nil && h.Raw.Pos > r.Pos {
			ids = append(ids, h.ID)
		}
	}
	type result struct {
		played, reinstated bool
		missing            uint64
	}
	err := parallel.Do(ctx, m.workers(), len(ids), func(i int) (res result, err error) {
		_, err = waitForWrite(ctx, func() *Ack {
			return m.db.write(ctx, request{m.kind.at(ids[i]), opMigrate, defaultWriteOptions}, func(d *draft) (err error) {
				res.played, res.missing, err = m.reinstate(ctx, d, r)
				res.reinstated = d.seq > d.m.seq
				return err
			})
		})
		return res, err
	}, func(i int, res result, err error) error {
		switch {
		case errors.Is(err, ErrNotFound): // It was purged in the meantime.
		case err != nil && stopsMigration(ctx, err):
			return err
		case err != nil:
			m.rep.Failed = append(m.rep.Failed, outward(err))
		case res.missing > 0:
			m.rep.Failed = append(m.rep.Failed, fmt.Errorf("savepoint: %s %.60q has not got back the values that the rollback dropped, because their snapshot is gone: to restore them, recover the machine to record %d", m.kind.name, ids[i], res.missing))
			m.db.log.Warn("a machine has not got back the values that a rollback dropped, because their snapshot is gone", "kind", m.kind.name, "id", ids[i], "seq", res.missing)
		case res.played:
			m.rep.Played = append(m.rep.Played, ids[i])
		case res.reinstated:
			m.rep.Reinstated++
		}
		return nil
	})
	m.rep.Played = slices.Compact(slices.Sorted(slices.Values(m.rep.Played)))
	return err
}

// A process that registers the newer version after a rollback may be a server, whose players need
// their values back before the first read. It may also be a tool, after which the older release must
// still start. So Register cancels the rollback, and Close repeats it if the process was a tool.

// A suspendedRollback is a complete rollback that Register has canceled.
type suspendedRollback struct {
	opt   MigrateOptions
	pos   uint64 // the database's last position after that
	since time.Time
}

// noteRelease records that the kind's version starts. If that version was rolled back and no older
// one has served since, it cancels the rollback, unless other servers or an operator may need it.
func (db *DB) noteRelease(k *kind) {
	if k.untyped() || db.writable() != nil {
		return
	}
	if k.isNew || len(k.migrations.starts) == 0 && !k.rolledBack {
		// No other version has written a machine, but one may have been rolled back before it did.
		if releases, err := kindnote.ReadReleases(db.background, db.notes, k.stored); err == nil && releases.Rollback == nil {
			return
		}
	}
	r, err := kindnote.NoteStart(db.background, db.eng, db.notes, k.stored, k.keyOf(""), k.number, kindnote.Upgrade{Version: k.packed, Time: micros(db.opt.Now())}, db.kinds.resumed)
	if err != nil {
		db.log.Warn("cannot record the start of a kind's version: if it was being rolled back, run migrate without -to", "kind", k.name, "error", err)
	}
	if r == nil || db.opt.Shared || db.kinds.leaveRollbacks {
		return
	}
	m := &migrator{db: db, kind: k, rep: new(MigrateReport)}
	err = m.cancelRollback(db.background, r)
	if err = errors.Join(append(m.rep.Failed, err)...); err != nil {
		db.log.Error("machines have not got back the values that a rollback dropped", "kind", k.name, "error", err)
	}
	if m.rep.Reinstated > 0 {
		db.log.Warn("the newer version has started again, which cancels its rollback: repeat the rollback before you start the older release", "kind", k.name, "reinstated", m.rep.Reinstated)
	}
	if c := r.End(); c != nil && m.rep.Reinstated > 0 && r.From == k.packed && !db.kinds.resumed {
		if pos, err := db.catalog.LastPosition(db.background); err == nil {
			o := MigrateOptions{To: unpackVersion(c.To), Restore: c.Restore, TakeBack: c.Restore, AcceptLoss: c.AcceptLoss}
			k.suspended.Store(&suspendedRollback{o, pos, db.opt.Now()})
		}
	}
}

func (b bridged) LeaveRollbacks()  { b.db.kinds.leaveRollbacks = true }
func (b bridged) SuccessorFailed() { b.db.kinds.resumed = true }

// closeRollbacks leaves the rollbacks of all kinds ready for the next process.
func (db *DB) closeRollbacks(ctx context.Context, handsOver bool) {
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		if s := k.suspended.Swap(nil); s != nil && !handsOver && db.opt.Now().Sub(s.since) < kindnote.Brief {
			if err := db.repeatRollback(ctx, k, s); err != nil {
				db.log.Warn("cannot repeat the rollback that Register canceled: repeat it before you start the older release", "kind", k.name, "error", err)
			}
		}
	}
	db.finishRollbacks(ctx)
	for _, k := range kinds {
		r := k.rollback.Load()
		if r == nil || !r.complete.Load() || db.opt.Shared { // Other servers may still be writing.
			continue
		}
		pos, err := db.catalog.LastPosition(ctx)
		if err == nil && pos > 0 { // An engine without a feed reports no position.
			err = kindnote.CloseRollback(ctx, db.notes, k.stored, kindnote.Closed{Pos: pos, Time: micros(db.opt.Now()), To: r.to.pack(), Restore: r.restore, AcceptLoss: r.acceptLoss})
		}
		if err != nil {
			db.log.Warn("cannot record the end of a rollback: it is final as soon as the older release registers the kind", "kind", k.name, "error", err)
		}
	}
}

// repeatRollback rolls the kind back again, unless it has been written to.
func (db *DB) repeatRollback(ctx context.Context, k *kind, s *suspendedRollback) error {
	db.setRollback(k, &rollback{to: s.opt.To, noDown: true}) // TakeBack must not discard a late move.
	_ = db.flush(ctx)                                        // See rollBack.
	for h, err := range heads.Scan(ctx, db.eng, k.keyOf(""), "", 0) {
		if err != nil || h.Raw.Pos > s.pos {
			db.setRollback(k, nil)
			return err
		}
	}
	return (&migrator{db: db, kind: k, opt: s.opt, rep: new(MigrateReport)}).run(ctx)
}
