package migration

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A rollback lets play continue between a Migrate to an older version and the start of the older
// release. Each write migrates its machine up, adds its own records, and migrates the result back
// down, all in one step. So the file never holds a head of the newer version, not even after a
// crash, and the older release can rehearse and take over at any time.
//
// The converted record also holds the state that it was made from, and the newer release continues
// from that state; see [record.Newer]. So nothing is lost until the older release writes to the
// machine, and a rollback can simply end, as it does with the process.
//
// The rollback of the command converts no write until Close; see [debt].
type rollback struct {
	to         savepoint.Version
	storedNote *kindnote.Rollback // nil if all writes are rejected
	noDown     bool               // Down is missing or is not used, so no write can be converted
	acceptLoss bool
	restore    bool
	debt       *debt // set if the command rollback has begun it, so that to may be the kind's version
	canceling  bool  // to is the kind's version, and machines are being reinstated

	closing atomic.Bool  // only the handlers of projections may still write
	writes  atomic.Int64 // counts the writes that were admitted
}

// rollbackOf returns the kind's rollback, or nil.
func rollbackOf(k *core.Kind) *rollback {
	r, _ := k.Rollback().(*rollback)
	return r
}

// setRollback replaces the kind's rollback with r, which may be nil. The time in which a rollback
// keeps players from moving counts as downtime.
func setRollback(db *core.DB, k *core.Kind, r *rollback) (before *rollback) {
	if r.blocks() {
		db.Uptime.Hold()
	}
	var next core.Rollback
	if r != nil {
		next = r
	}
	before, _ = k.SwapRollback(next).(*rollback)
	if before.blocks() {
		db.Uptime.Release()
	}
	return before
}

// blocks reports whether the rollback keeps players from moving. r may be nil.
func (r *rollback) blocks() bool {
	if r == nil {
		return false
	}
	return r.noDown || (r.canceling && r.storedNote.Restore)
}

// cause returns the start of Meta.Cause for the rollback's records.
func (r *rollback) cause(k *core.Kind) string {
	cause := fmt.Sprintf(record.CauseMigrated, k.Version, r.to)
	if r.debt != nil {
		cause += record.CauseForPrevious
	}
	return cause
}

// Target implements [core.Rollback].
func (r *rollback) Target() uint64 { return savepoint.PackVersion(r.to) }

// Admit implements [core.Rollback].
func (r *rollback) Admit(d *core.Draft, wentBack bool) (goesBack bool, err error) {
	if err := r.checkReinstated(d); err != nil {
		return false, err
	}
	return r.goesBack(d, wentBack), nil
}

// goesBack reports whether the rollback applies to the draft's records.
func (r *rollback) goesBack(d *core.Draft, wentBack bool) bool {
	addsRecords := d.Seq > d.Machine.Seq
	if !addsRecords || d.Machine.Live == nil {
		return false
	}
	newerThanTarget := d.Head.Version > savepoint.PackVersion(r.to)
	notYetHandedBack := r.debt != nil && !wentBack && r.debt.needsState(d.Machine.Kind, &d.Head, d.Seq)
	return newerThanTarget || notYetHandedBack
}

// checkReinstated rejects a write to a machine that a canceled rollback has yet to reinstate.
func (r *rollback) checkReinstated(d *core.Draft) error {
	addsRecords := d.Seq > d.Machine.Seq
	if !r.canceling || !addsRecords {
		return nil
	}
	n := d.Machine.Newer
	awaitsReinstatement := n != nil && n.TakenBack == r.storedNote.ID()
	if awaitsReinstatement {
		return fmt.Errorf("%w: a rollback is being canceled: retry the write, and if this lasts, call Migrate without To",
			savepoint.ErrUnavailable)
	}
	return nil
}

// GoBack ends a write during a rollback with a record of the state in the older version. A deleted
// machine needs none, because it does not keep the older release from starting.
func (r *rollback) GoBack(ctx context.Context, d *core.Draft) error {
	k := d.Machine.Kind
	if r.closing.Load() && !projection.InHandler(ctx) {
		return savepoint.ErrClosed
	}
	r.writes.Add(1)
	if d.Head.Deleted {
		if d.Machine.Head.Version == savepoint.PackVersion(r.to) && d.Head.Snapshot < d.Machine.Seq {
			d.KeepStored(record.SnapshotBeforeMigration) // No later state of that version follows.
		}
		return nil
	}
	if r.noDown || (d.Machine.Newer != nil && d.Machine.Newer.TakenBack == r.storedNote.ID()) {
		return fmt.Errorf("%w: the kind was rolled back to version %s without Down: retry the write in the older release",
			savepoint.ErrUnavailable, r.to)
	}
	enc, err := d.Encoded()
	if err != nil {
		return err
	}
	u := &core.Upcaster{Kind: k, ID: d.Machine.ID}
	c, err := ConvertBack(u, d.Seq, r.to, enc)
	if err != nil {
		return err
	}
	if len(c.lost) > 0 && !r.acceptLoss {
		return fmt.Errorf("%w: the kind was rolled back to version %s without Down, and the write would lose %s: retry it in the older release",
			savepoint.ErrUnavailable, r.to, strings.Join(c.lost, ", "))
	}
	env := record.Envelope{
		Time:    d.Now,
		Version: savepoint.PackVersion(r.to),
		Name:    record.Replaced,
		Reason:  record.Migrated,
		From:    d.Head.Phase,
		Origin:  uint8(savepoint.OriginSystem),
		Cause:   r.cause(k) + record.CauseAfterWrite,
		Payload: c.old,
		Newer:   newerState(d, r, enc, c.State, false),
	}
	return d.EndWithOlder(&env)
}

// RollingBack reports whether any kind is rolled back.
func RollingBack(db *core.DB) bool { return len(rollbacks(db)) > 0 }

// rollbacks returns the rollbacks of all kinds that have one.
func rollbacks(db *core.DB) (all []*rollback) {
	for _, k := range db.Kinds.All() {
		if r := rollbackOf(k); r != nil && !r.canceling {
			all = append(all, r)
		}
	}
	return all
}

// finishRollbacks ends play on the kinds that were rolled back, and stores what the older release
// still needs.
func finishRollbacks(ctx context.Context, db *core.DB) error {
	all := rollbacks(db)
	if len(all) == 0 {
		return nil
	}
	for _, r := range all {
		r.closing.Store(true)
	}
	err := settleDebts(ctx, db)
	awaitProjections(ctx, db, all)
	return err
}

// awaitProjections lets the running projections read the last moves, which the older release cannot
// decode. Their handlers may write to the kinds of all, so it repeats until there are no new writes.
func awaitProjections(ctx context.Context, db *core.DB, all []*rollback) {
	ctx, cancel := db.Projections.Closing(ctx)
	defer cancel()
	for written := true; written; {
		_ = db.FlushUnchecked(ctx) // Shutdown flushes again, and reports an error then.
		if behind := db.Projections.CatchUp(ctx); len(behind) > 0 {
			db.Log.Warn("closing after a rollback although projections have not read all records: the older release cannot pass them the records of this version",
				"projections", behind)
			return
		}
		written = false
		for _, r := range all {
			written = (r.writes.Swap(0) > 0 && ctx.Err() == nil) || written
		}
	}
}
