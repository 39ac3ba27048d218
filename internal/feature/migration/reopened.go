package migration

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// ErrOlderMayStart means that an older release is expected to start, which a migration would prevent.
var ErrOlderMayStart = errors.New("a rollback is pending, or this process is only a tool")

// PutInPlay migrates a finished machine if its migration reopens it, because timers and lists of the
// machines in play go by the stored phase. Like a move, it does not check the machine's history.
func PutInPlay(ctx context.Context, db *core.DB, k *core.Kind, id string) error {
	if err := checkNoOlderMayStart(ctx, db, k); err != nil {
		return err
	}
	own := savepoint.NewWriteOptions([]savepoint.WriteOption{savepoint.OriginSystem})
	_, err := db.Write(ctx, k.At(id), core.OpMigrate, own, func(d *core.Draft) error {
		if !d.Machine.Exists() || !k.Upcasts(d.Head.Version) { // It may have changed since the caller read it.
			return nil
		}
		if phase, err := db.PhaseOfLoaded(k, &d.Machine.Live); err != nil || k.Final[phase] {
			return err
		}
		return d.MigrateHere(savepoint.Because("reopened"))
	}).Wait(ctx)
	return err
}

// checkNoOlderMayStart returns ErrOlderMayStart if the kind has to stay as an older release can read it.
func checkNoOlderMayStart(ctx context.Context, db *core.DB, k *core.Kind) error {
	if IsTool(db) || rollbackOf(k) != nil {
		return ErrOlderMayStart
	}
	if err := endSuspended(ctx, db, k); err != nil {
		return err
	}
	r, err := kindnote.ReadReleases(ctx, db.Notes, k.StoredName) // Another server may have begun one.
	if err == nil && r.Rollback != nil && r.Rollback.From <= k.PackedVersion {
		err = ErrOlderMayStart
	}
	return err
}

// rescanAfter limits how often endSuspended reads the heads of a kind.
const rescanAfter = 30 * time.Second

// endSuspended drops the kind's suspendedRollback if the kind has been written to. It returns
// ErrOlderMayStart if one remains, because Close will repeat that.
func endSuspended(ctx context.Context, db *core.DB, k *core.Kind) error {
	suspended := &core.Attached[kindStart](k).suspended
	s := suspended.Load()
	if s == nil {
		return nil
	}
	if at := s.scanned.Load(); at != nil && time.Since(*at) < rescanAfter {
		return ErrOlderMayStart
	}
	if written, err := s.written(ctx, db, k); !written {
		s.scanned.Store(new(time.Now()))
		return cmp.Or(err, ErrOlderMayStart)
	}
	suspended.CompareAndSwap(s, nil)
	return nil
}

// recheckAfterRollback repeats the check of finished machines if the kind's version may have been
// rolled back since it last started, because that finishes the reopened machines again.
func recheckAfterRollback(db *core.DB, k *core.Kind) {
	if k.IsNew || len(k.Migrations.Starts) == 0 {
		return
	}
	r, err := kindnote.ReadReleases(db.Background, db.Notes, k.StoredName)
	if last := cmp.Or(r.Rollback, r.Handed); err != nil || (last != nil && last.From <= k.PackedVersion) {
		db.Maintainer.RepeatFinishedCheck(db.Background, k.Catalog)
	}
}
