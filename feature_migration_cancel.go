package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A rollback with Down needs no canceling, because the newer release still reads its own states.
// Restore discards them on purpose, so they return only if the rollback is canceled before an older
// release has started. A machine gets its state back if its latest record still holds it.

// takenBackBy reports whether the draft's latest record holds a state that r has discarded.
func (d *draft) takenBackBy(r *kindnote.Rollback) bool {
	return d.newer != nil && d.newer.TakenBack == r.ID()
}

// reinstate gives a machine back what rollback r has taken, and reports whether play prevents that.
func (m *migrator) reinstate(ctx context.Context, d *draft, r *kindnote.Rollback) (played bool, err error) {
	d.ignoreRollback()
	if d.seq == 0 {
		return false, notFoundError(d.m)
	}
	k := m.kind
	n, played, err := d.takeSetAside(ctx, r)
	if n == nil {
		n = d.newer
	}
	hasDroppedValues := n != nil && n.TakenBack == 0 && n.Differs
	switch {
	case err != nil:
		return false, err
	case n != nil && n.Version > k.packed:
	case n != nil && n.TakenBack == r.ID():
		return played, m.restoreNewer(d, n)
	case hasDroppedValues && !m.starting && k.upcasts(d.h.Version):
		return played, d.migrateHere(By(m.opt.Actor), Because(m.opt.Reason)) // Otherwise the older release could still drop it.
	}
	existedAtRollback := !d.h.Deleted && d.h.Created <= r.Time
	playedSinceRestore := r.Restore && existedAtRollback && d.h.Active() > r.Time
	return played || playedSinceRestore, nil
}

// restoreNewer adds the record that makes n the machine's state again.
func (m *migrator) restoreNewer(d *draft, n *record.Newer) error {
	k := m.kind
	enc, st, err := (&upcaster{kind: k, id: d.m.id}).live(n.Seq, n.Version, n.State)
	if err != nil {
		return err
	}
	if k.upcasts(d.h.Version) {
		d.keepOlder()
	}
	cause := fmt.Sprintf(record.CauseMigrated, unpackVersion(d.h.Version), k.version) + record.CauseCanceled + record.CauseRestored + strconv.FormatUint(n.Seq, 10)
	d.setOptions(m.writeOptions(cause))
	env := d.envelope(replacedName)
	then := d.h
	resumed := resumption{enc: k.withoutOrigin(enc)}
	env.Reason = reasonMigrated
	then.Deleted = false
	then.Updated = n.Active + n.Timing.Idle
	then.Timing = n.Timing
	if then.Phase, err = k.phaseOf(k.value(st)); err != nil {
		return err
	}
	if d.h.Deleted || d.h.Active() != n.Active || d.h.Timing.Postponed != n.Timing.Postponed { // TakeBack has restarted the clock.
		resumed.postponed = d.restartPostponement(&rebuiltState{seq: n.Seq, head: then, st: st})
	}
	if err := d.addResumed(&env, resumed); err != nil || k.strategy == EventSourced {
		return err
	}
	return d.ownSnapshot(record.SnapshotAfterRollback)
}

// cancelRollback ends the kind's rollback, and reinstates the machines that r has changed. r may be
// nil. After an error, the remaining machines reject writes until the next attempt.
func (m *migrator) cancelRollback(ctx context.Context, r *kindnote.Rollback) error {
	db, k := m.db, m.kind
	if r != nil && r.From <= k.packed { // The older release has nothing to cancel.
		db.setRollback(k, &rollback{to: k.version, storedNote: r, canceling: true})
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
		db.log.Info("the rollback of a kind was canceled", "kind", k.name, "reinstated", m.rep.Reinstated)
	}
	if played := m.rep.Played; len(played) > 0 {
		slices.Sort(played)
		db.log.Warn("machines were played during a rollback that is now canceled, so they do not get back what it took", "kind", k.name, "machines", len(played), "first", played[:min(len(played), maxChanges)])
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
	type result struct{ reinstated, played bool }
	return parallel.Do(ctx, m.workers(), len(ids), func(i int) (res result, err error) {
		_, err = waitForWrite(ctx, func() *Ack {
			return m.db.write(ctx, request{m.kind.at(ids[i]), opMigrate, defaultWriteOptions}, func(d *draft) (err error) {
				res.played, err = m.reinstate(ctx, d, r)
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
		case res.played:
			m.rep.Played = append(m.rep.Played, ids[i])
		case res.reinstated:
			m.rep.Reinstated++
		}
		return nil
	})
}

// Savepoint 0.5.0 did not store the newer state in a rollback's record. It set that state aside in a
// snapshot whose reason ends with the rollback's label. Such a rollback may still be open, so
// pruning, compaction, Rebuild and Redact keep those snapshots, and canceling reads them.

// takeSetAside returns the oldest state that rollback r has set aside and after which the machine
// was not played, or nil. It removes the labels up to that state. played reports that there is an
// earlier state, which cannot return.
func (d *draft) takeSetAside(ctx context.Context, r *kindnote.Rollback) (n *record.Newer, played bool, err error) {
	m, label := d.m, r.Label()
	if err := m.awaitQueued(ctx); err != nil {
		return nil, false, err
	}
	var aside []*record.Snapshot
	_, _, err = d.db.logOf(m.kind, m.id).read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err == nil && e.Snapshot.RollbackLabel() == label && e.Snapshot.Version <= m.kind.packed {
			aside = append(aside, e.KeepSnapshot())
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	next := m.seq
	for _, s := range slices.Backward(aside) {
		then := headOf(s)
		deleted := m.h.Deleted && m.h.Life == s.Life+1 && slices.Contains(s.Tags, record.TagRollback) // by TakeBack
		unplayed := next == s.Seq+1 || deleted
		if !unplayed {
			if unplayed, err = d.onlyMaintainedSince(ctx, stampOf(s.Seq, &then)); errors.Is(err, ErrCompacted) {
				unplayed, err = m.h.Active() == then.Active(), nil
			}
		}
		if !unplayed {
			return n, err == nil && !m.h.Deleted, err
		}
		next = s.Seq
		n = &record.Newer{Version: s.Version, State: s.State, TakenBack: r.ID(), Seq: s.Seq, Active: then.Active(), Timing: s.Timing}
		s.Reason = strings.TrimSuffix(s.Reason, label)
		s.Tags = slices.DeleteFunc(s.Tags, func(tag string) bool { return deleted && tag == record.TagRollback })
		d.relabelSnapshot(s)
	}
	return n, false, nil
}

// noteRelease records that the kind's version starts. If that version was rolled back and no older
// one has started since, it cancels the rollback, unless other servers or an operator may need it.
func (db *DB) noteRelease(k *kind) {
	if k.untyped() || db.writable() != nil {
		return
	}
	if k.isNew || (len(k.migrations.starts) == 0 && !k.rolledBack) {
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
	m := &migrator{db: db, kind: k, rep: new(MigrateReport), starting: true}
	err = m.cancelRollback(db.background, r)
	if err = errors.Join(append(m.rep.Failed, err)...); err != nil {
		db.log.Error("machines have not got back the moves that a rollback took back", "kind", k.name, "error", err)
	}
	if m.rep.Reinstated == 0 {
		return
	}
	db.log.Warn("the newer version has started again, which cancels its rollback: repeat the rollback before you start the older release", "kind", k.name, "reinstated", m.rep.Reinstated)
	if pos, err := db.catalog.LastPosition(db.background); err == nil && r.From == k.packed && !db.kinds.resumed {
		k.suspended.Store(&suspendedRollback{MigrateOptions{To: unpackVersion(r.To), Restore: r.Restore, TakeBack: r.Restore, AcceptLoss: r.AcceptLoss}, pos})
	}
}

// closeRollbacks leaves the rollbacks of all kinds ready for the next process.
func (db *DB) closeRollbacks(ctx context.Context, handsOver bool) {
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		if s := k.suspended.Swap(nil); s != nil && !handsOver {
			if err := db.repeatRollback(ctx, k, s); err != nil {
				db.log.Warn("cannot repeat the rollback that Register canceled: repeat it before you start the older release", "kind", k.name, "error", err)
			}
		}
	}
	db.finishRollbacks(ctx)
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
