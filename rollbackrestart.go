package savepoint

import (
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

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
	if k.isNew || k.untyped() || len(k.migrations.starts) == 0 && !k.rolledBack || db.writable() != nil {
		return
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
	if c := r.Closed; c != nil && m.rep.Reinstated > 0 && r.From == k.packed && !db.kinds.resumed {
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
