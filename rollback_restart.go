package savepoint

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// This file holds what the start and the end of a process do to an open rollback.

// A suspendedRollback is a Restore that Register has canceled. Close repeats it unless the process
// has written to the kind, because the older release must still start after a tool has run.
type suspendedRollback struct {
	opt MigrateOptions
	pos uint64 // the database's last position after that
}

// noteRelease records that the kind's version starts. If that version was rolled back and no older
// one has started since, it cancels the rollback, unless other servers or an operator may need it.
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

func (b bridged) LeaveRollbacks()  { b.db.kinds.leaveRollbacks = true }
func (b bridged) SuccessorFailed() { b.db.kinds.resumed = true }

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
