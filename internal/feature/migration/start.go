package migration

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// This file holds what the start of a process means for rollbacks, and what the process has to
// remember about that until it closes.

// processStart is attached to a database. It is set before any kind is registered.
type processStart struct {
	leaveRollbacks bool
	resumed        bool
}

// LeaveRollbacks keeps Register from canceling a rollback, because this process is only a tool.
func LeaveRollbacks(db *core.DB) { core.Attached[processStart](db).leaveRollbacks = true }

// IsTool reports whether LeaveRollbacks was called.
func IsTool(db *core.DB) bool { return core.Attached[processStart](db).leaveRollbacks }

// SuccessorFailed declares that this process has opened the database again after a failed handover.
func SuccessorFailed(db *core.DB) { core.Attached[processStart](db).resumed = true }

// Resumed reports whether SuccessorFailed was called.
func Resumed(db *core.DB) bool { return core.Attached[processStart](db).resumed }

// kindStart is attached to a kind.
type kindStart struct {
	priorRollbackTime int64 // the kind's RollbackTime before this process started
	suspended         atomic.Pointer[suspendedRollback]
}

// RememberRollbackTime keeps the RollbackTime that Register has found in the database, so that a
// tool can put it back.
func RememberRollbackTime(k *core.Kind, stored int64) {
	core.Attached[kindStart](k).priorRollbackTime = stored
}

// A suspendedRollback is a Restore that Register has canceled. Close repeats it unless the process
// has written to the kind, because the older release must still start after a tool has run.
type suspendedRollback struct {
	opt Options
	pos uint64 // the database's last position after that

	scanned atomic.Pointer[time.Time] // when endSuspended last found no write
}

// written reports whether a machine of k has been written to since the rollback was canceled.
func (s *suspendedRollback) written(ctx context.Context, db *core.DB, k *core.Kind) (bool, error) {
	for h, err := range heads.Scan(ctx, db.Engine, k.KeyOf(""), "", 0) {
		if err != nil || h.Raw.Pos > s.pos {
			return err == nil, err
		}
	}
	return false, nil
}

// NoteRelease records that the kind's version starts. If that version was rolled back and no older
// one has started since, it cancels the rollback, unless other servers or an operator may need it.
func NoteRelease(db *core.DB, k *core.Kind) {
	if k.Untyped() || db.Writable() != nil {
		return
	}
	if k.IsNew || (len(k.Migrations.Starts) == 0 && !k.RolledBack) {
		// No other version has written a machine, but one may have been rolled back before it did.
		if releases, err := kindnote.ReadReleases(db.Background, db.Notes, k.StoredName); err == nil && releases.Rollback == nil {
			return
		}
	}
	recheckAfterRollback(db, k) // NoteStart may remove the rollback from the note.
	upgrade := kindnote.Upgrade{Version: k.PackedVersion, Time: core.Micros(db.Options.Now())}
	r, err := kindnote.NoteStart(db.Background, db.Engine, db.Notes, k.StoredName, k.KeyOf(""), k.Number, upgrade, Resumed(db))
	if err != nil {
		db.Log.Warn("cannot record the start of a kind's version: if it was being rolled back, run migrate",
			"kind", k.Name, "error", err)
	}
	if r == nil || db.Options.Shared || IsTool(db) {
		return
	}
	m := &Migrator{DB: db, Kind: k, rep: new(savepoint.MigrateReport), starting: true}
	err = m.cancelRollback(db.Background, r)
	if err = errors.Join(append(m.rep.Failed, err)...); err != nil {
		db.Log.Error("machines have not got back the moves that a rollback took back",
			"kind", k.Name, "error", err)
	}
	if m.rep.Reinstated > 0 {
		db.Log.Warn("the newer version has started again, which cancels its rollback: repeat the rollback before you start the older release",
			"kind", k.Name, "reinstated", m.rep.Reinstated)
	} else if !r.Restore {
		return
	}
	if pos, err := db.Catalog.LastPosition(db.Background); err == nil && r.From == k.PackedVersion && !Resumed(db) {
		opt := Options{
			To:         savepoint.UnpackVersion(r.To),
			Restore:    r.Restore,
			TakeBack:   r.Restore,
			AcceptLoss: r.AcceptLoss,
		}
		core.Attached[kindStart](k).suspended.Store(&suspendedRollback{opt: opt, pos: pos})
	}
}

// CloseRollbacks leaves the rollbacks of all kinds ready for the next process.
func CloseRollbacks(ctx context.Context, db *core.DB, handsOver bool) error {
	for _, k := range db.Kinds.All() {
		if s := core.Attached[kindStart](k).suspended.Swap(nil); s != nil && !handsOver {
			if err := repeatRollback(ctx, db, k, s); err != nil {
				db.Log.Warn("cannot repeat the rollback that Register canceled: repeat it before you start the older release",
					"kind", k.Name, "error", err)
			}
		}
	}
	return finishRollbacks(ctx, db)
}

// repeatRollback rolls the kind back again, unless it has been written to.
func repeatRollback(ctx context.Context, db *core.DB, k *core.Kind, s *suspendedRollback) error {
	setRollback(db, k, &rollback{to: s.opt.To, noDown: true}) // TakeBack must not discard a late move.
	_ = db.FlushUnchecked(ctx)                                // See Migrator.rollBack.
	if written, err := s.written(ctx, db, k); err != nil || written {
		setRollback(db, k, nil)
		return err
	}
	return (&Migrator{DB: db, Kind: k, Options: s.opt, rep: new(savepoint.MigrateReport)}).run(ctx)
}
