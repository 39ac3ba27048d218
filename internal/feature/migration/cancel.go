package migration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A rollback with Down needs no canceling, because the newer release still reads its own states.
// Restore discards them on purpose, so they return only if the rollback is canceled before an older
// release has started. A machine gets its state back if its latest record still holds it.

// cancelRollback ends the kind's rollback, and reinstates the machines that r has changed. r may be
// nil. After an error, the remaining machines reject writes until the next attempt.
func (m *Migrator) cancelRollback(ctx context.Context, r *kindnote.Rollback) error {
	db, k := m.DB, m.Kind
	if r != nil && r.From <= k.PackedVersion { // The older release has nothing to cancel.
		setRollback(db, k, &rollback{to: k.Version, storedNote: r, canceling: true})
		_ = db.FlushUnchecked(ctx) // See Migrator.rollBack.
		err := m.reinstateAll(ctx, r)
		if err == nil {
			err = kindnote.EndRollback(ctx, db.Notes, k.StoredName, r)
		}
		if err != nil {
			return fmt.Errorf("cancel the rollback: %w; call Migrate without To to finish canceling it", err)
		}
	}
	if setRollback(db, k, nil) != nil {
		db.Log.Info("the rollback of a kind was canceled", "kind", k.Name, "reinstated", m.rep.Reinstated)
	}
	if played := m.rep.Played; len(played) > 0 {
		slices.Sort(played)
		db.Log.Warn("machines were played during a rollback that is now canceled, so they do not get back what it took",
			"kind", k.Name, "machines", len(played), "first", played[:min(len(played), maxChanges)])
	}
	return nil
}

// reinstateAll calls reinstate for the machines that were written since r began.
func (m *Migrator) reinstateAll(ctx context.Context, r *kindnote.Rollback) error {
	var ids []string
	for h, err := range heads.Scan(ctx, m.DB.Engine, m.Kind.KeyOf(""), "", 0) {
		if err != nil {
			return err
		}
		if h.Err == nil && h.Raw.Pos > r.Pos {
			ids = append(ids, h.ID)
		}
	}
	type result struct{ reinstated, played bool }
	return parallel.Do(ctx, m.workers(), len(ids), func(i int) (res result, err error) {
		_, err = core.WaitForWrite(ctx, func() *core.Ack {
			return m.DB.Write(ctx, m.Kind.At(ids[i]), core.OpMigrate, savepoint.DefaultWriteOptions, func(d *core.Draft) (err error) {
				res.played, err = m.reinstate(ctx, d, r)
				res.reinstated = d.Seq > d.Machine.Seq
				return err
			})
		})
		return res, err
	}, func(i int, res result, err error) error {
		switch {
		case errors.Is(err, savepoint.ErrNotFound): // It was purged in the meantime.
		case err != nil && stopsMigration(ctx, err):
			return err
		case err != nil:
			m.rep.Failed = append(m.rep.Failed, savepoint.Outward(err))
		case res.played:
			m.rep.Played = append(m.rep.Played, ids[i])
		case res.reinstated:
			m.rep.Reinstated++
		}
		return nil
	})
}

// takenBackBy reports whether the draft's latest record holds a state that r has discarded.
func takenBackBy(d *core.Draft, r *kindnote.Rollback) bool {
	return d.Newer != nil && d.Newer.TakenBack == r.ID()
}

// reinstate gives a machine back what rollback r has taken, and reports whether play prevents that.
func (m *Migrator) reinstate(ctx context.Context, d *core.Draft, r *kindnote.Rollback) (played bool, err error) {
	d.IgnoreRollback()
	if d.Seq == 0 {
		return false, core.NotFoundError(d.Machine)
	}
	k := m.Kind
	n, played, err := takeSetAside(ctx, d, r)
	if n == nil {
		n = d.Newer
	}
	hasDroppedValues := n != nil && n.TakenBack == 0 && n.Differs
	switch {
	case err != nil:
		return false, err
	case n != nil && n.Version > k.PackedVersion:
	case n != nil && n.TakenBack == r.ID():
		return played, m.restoreNewer(d, n)
	case hasDroppedValues && !m.starting && k.Upcasts(d.Head.Version):
		// Otherwise the older release could still drop it.
		return played, d.MigrateHere(savepoint.By(m.Options.Actor), savepoint.Because(m.Options.Reason))
	}
	existedAtRollback := !d.Head.Deleted && d.Head.Created <= r.Time
	playedSinceRestore := r.Restore && existedAtRollback && d.Head.Active() > r.Time
	return played || playedSinceRestore, nil
}

// restoreNewer adds the record that makes n the machine's state again.
func (m *Migrator) restoreNewer(d *core.Draft, n *record.Newer) error {
	k := m.Kind
	enc, st, err := (&core.Upcaster{Kind: k, ID: d.Machine.ID}).Live(n.Seq, n.Version, n.State)
	if err != nil {
		return err
	}
	if k.Upcasts(d.Head.Version) {
		d.KeepOlder()
	}
	cause := fmt.Sprintf(record.CauseMigrated, savepoint.UnpackVersion(d.Head.Version), k.Version)
	cause += record.CauseCanceled + record.CauseRestored + strconv.FormatUint(n.Seq, 10)
	d.SetOptions(m.writeOptions(cause))
	env := d.Envelope(record.Replaced)
	then := d.Head
	resumed := timers.Resumption{Encoded: k.WithoutOrigin(enc)}
	env.Reason = record.Migrated
	then.Deleted = false
	then.Updated = n.Active + n.Timing.Idle
	then.Timing = n.Timing
	if then.Phase, err = k.PhaseOf(k.Value(st)); err != nil {
		return err
	}
	timesDiffer := d.Head.Active() != n.Active || d.Head.Timing.Postponed != n.Timing.Postponed
	if d.Head.Deleted || timesDiffer { // TakeBack has restarted the clock.
		resumed.Postponed = timers.RestartPostponement(d, &core.LoadedState{Seq: n.Seq, Head: then, State: st})
	}
	if err := timers.AddResumed(d, &env, resumed); err != nil || k.Strategy == savepoint.EventSourced {
		return err
	}
	return d.OwnSnapshot(record.SnapshotAfterRollback)
}
