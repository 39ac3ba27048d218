package core

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// SnapshotByHand stores a snapshot of a machine's latest state, for Store.Snapshot.
func (db *DB) SnapshotByHand(
	ctx context.Context, k *Kind, id string, opts []savepoint.WriteOption,
) (savepoint.SnapshotInfo, error) {
	var info savepoint.SnapshotInfo
	o := savepoint.NewWriteOptions(opts)
	_, err := WaitForWrite(ctx, func() *Ack {
		return db.Write(ctx, k.At(id), opSnapshot, o, func(d *Draft) error {
			return d.snapshotByHand(ctx, o, &info)
		})
	})
	return info, err
}

// snapshotByHand fills the draft for SnapshotByHand. If it succeeds, it sets *info.
func (d *Draft) snapshotByHand(
	ctx context.Context, o *savepoint.WriteOptions, info *savepoint.SnapshotInfo,
) error {
	k := d.Machine.Kind
	if !d.Machine.Exists() {
		return NotFoundError(d.Machine)
	}
	if err := d.prepareSnapshot(ctx); err != nil {
		return err
	}
	if err := k.CheckDecodable(d.Value()); err != nil {
		return fmt.Errorf("no snapshot was stored, because this state could not be loaded back from it: %w",
			err)
	}
	reason := o.Because
	if reason == "" {
		reason = record.SnapshotByHand
	}
	if err := d.ReplaceSnapshot(ctx, reason, o.Tags); err != nil {
		return err
	}
	var r record.Snapshot
	if err := r.Parse(d.snaps.made[len(d.snaps.made)-1].Bytes, d.Machine.Key); err != nil {
		return err
	}
	*info = snapshotInfo(k, d.Machine.ID, &r, d.Head.Base)
	return nil
}

// prepareSnapshot migrates the machine for Store.Snapshot. A snapshot is not a move, so it selects
// the stored state in place of the live one in two cases: that state has fields that this release
// lacks, or it is the last snapshot under other rules, which is never pruned.
func (d *Draft) prepareSnapshot(ctx context.Context) error {
	m := d.Machine
	k := m.Kind
	dropsFields := k.DropsFieldsOf(&d.Head)
	lastUnderOtherRules := d.Head.Snapshot == d.Seq && !k.SameRules(d.Head.Version)
	prefersStored := dropsFields || lastUnderOtherRules
	storedOrQueued := m.unsaved == nil && m.dependsOn == ""
	if !prefersStored || k.Upcasts(d.Head.Version) || !storedOrQueued {
		return d.Migrate()
	}
	if err := m.AwaitQueued(ctx); err != nil {
		return err
	}
	t, err := d.DB.StoredState(ctx, k, m.ID, m.Seq)
	if err != nil {
		return err
	}
	if dropsFields || t.Version == d.Head.Version {
		d.snaps.asStored = EncodedStateTail(t)
	}
	return nil
}

// DeleteSnapshot removes a machine's snapshot at seq, and reports whether there was one. It fails
// for the base of the log.
func (db *DB) DeleteSnapshot(ctx context.Context, k *Kind, id string, seq uint64) (bool, error) {
	var found bool
	_, err := WaitForWrite(ctx, func() *Ack {
		return db.Write(ctx, k.At(id), opSnapshot, savepoint.DefaultWriteOptions, func(d *Draft) (err error) {
			found, err = d.deleteSnapshot(ctx, seq)
			return err
		})
	})
	if found && err == nil && savepoint.KeepsEvents(k.Strategy) {
		err = db.ForgetLive(ctx, k, id)
	}
	if found && k.Tails != nil {
		k.Tails.Reopen(ctx, id)
	}
	return found && err == nil, err
}

// deleteSnapshot fills the draft for DeleteSnapshot.
func (d *Draft) deleteSnapshot(ctx context.Context, seq uint64) (found bool, err error) {
	m := d.Machine
	if m.Seq == 0 {
		return false, NotFoundError(m)
	}
	if err := d.loadSnapshotIndex(ctx); err != nil {
		return false, err
	}
	if _, ok := m.snaps.Find(seq); !ok {
		return false, nil
	}
	if seq == d.Head.Base {
		return false, fmt.Errorf("snapshot %d is the base of the log: the records after it need it", seq)
	}
	d.DropSnapshots(seq)
	m.snaps = m.snaps.Without(seq)
	if d.Head.Snapshot == seq {
		d.Head.Snapshot = d.Head.Base
		for _, e := range m.snaps.All {
			d.Head.Snapshot = max(d.Head.Snapshot, e.Seq)
		}
	}
	return true, nil
}

// SnapshotRange selects snapshots of a machine. It mirrors the root package's SnapshotRange, which
// documents the fields.
type SnapshotRange struct {
	Newest bool
	Limit  int
	Tag    string
}

// ListSnapshots waits for a machine's queued writes, and then yields its snapshots in r. An
// unreadable snapshot has Err set. Any other error is yielded last.
func (db *DB) ListSnapshots(
	ctx context.Context, k *Kind, id string, r SnapshotRange,
	yield func(savepoint.SnapshotInfo, error) bool,
) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		yield(savepoint.SnapshotInfo{}, savepoint.Outward(err))
		return
	}
	var list []savepoint.SnapshotInfo
	log := db.LogOf(k, id)
	add := func(e *machinelog.Entry) error {
		info := savepoint.SnapshotInfo{Kind: k.Name, ID: id, Seq: e.Seq}
		if e.Err != nil {
			info.Err = log.Lost(e)
		} else {
			info = snapshotInfo(k, id, e.Snapshot, engine.All)
		}
		if r.Tag == "" || slices.Contains(info.Tags, r.Tag) {
			list = append(list, info)
		}
		if r.Limit > 0 && len(list) >= r.Limit {
			return engine.Stop
		}
		return nil
	}
	var h record.Head
	err := log.RetryPruned(ctx, func() (err error) {
		list = nil
		_, h, err = log.Read(ctx, machinelog.Snapshots(engine.All).Backward(r.Newest), add)
		return err
	})
	for i := range list {
		list[i].Base = err == nil && list[i].Seq == h.Base
		if !yield(list[i], nil) {
			return
		}
	}
	if err != nil {
		yield(savepoint.SnapshotInfo{}, savepoint.Outward(err))
	}
}

func snapshotInfo(k *Kind, id string, r *record.Snapshot, base uint64) savepoint.SnapshotInfo {
	return savepoint.SnapshotInfo{
		Kind:         k.Name,
		ID:           id,
		Seq:          r.Seq,
		Phase:        r.Phase,
		Version:      savepoint.UnpackVersion(r.Version),
		Taken:        TimeOf(r.Time),
		Updated:      TimeOf(r.Updated),
		Size:         len(r.State),
		Digest:       fmt.Sprintf("%x", r.Digest),
		Base:         r.Seq == base,
		Revision:     r.Revision,
		RevisionName: r.RevisionName,
		Reason:       r.Reason,
		Tags:         slices.Clone(r.Tags),
	}
}
