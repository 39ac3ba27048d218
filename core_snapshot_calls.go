package savepoint

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// snapshotByHand stores a snapshot of a machine's latest state, for Store.Snapshot.
func (db *DB) snapshotByHand(ctx context.Context, k *kind, id string, opts []WriteOption) (SnapshotInfo, error) {
	var info SnapshotInfo
	o := newWriteOptions(opts)
	_, err := waitForWrite(ctx, func() *Ack {
		return db.write(ctx, request{k.at(id), opSnapshot, o}, func(d *draft) error {
			if !d.m.exists() {
				return notFoundError(d.m)
			}
			if err := d.prepareSnapshot(ctx); err != nil {
				return err
			}
			if err := k.undecodable(d.value()); err != nil {
				return fmt.Errorf("no snapshot was stored, because this state could not be loaded back from it: %w", err)
			}
			reason := o.because
			if reason == "" {
				reason = record.SnapshotByHand
			}
			if err := d.replaceSnapshot(ctx, reason, o.tags); err != nil {
				return err
			}
			var r record.Snapshot
			if err := r.Parse(d.snaps.made[len(d.snaps.made)-1].Bytes, d.m.key); err != nil {
				return err
			}
			info = snapshotInfo(k, id, &r, d.h.Base)
			return nil
		})
	})
	return info, err
}

// prepareSnapshot migrates the machine for Store.Snapshot. A snapshot is not a move, so it selects
// the stored state in place of the live one in two cases: that state has fields that this release
// lacks, or it is the last snapshot under other rules, which is never pruned.
func (d *draft) prepareSnapshot(ctx context.Context) error {
	m := d.m
	k := m.kind
	dropsFields := k.dropsFieldsOf(&d.h)
	lastUnderOtherRules := d.h.Snapshot == d.seq && !k.sameRules(d.h.Version)
	prefersStored := dropsFields || lastUnderOtherRules
	storedOrQueued := m.unsaved == nil && m.dependsOn == ""
	if !prefersStored || k.upcasts(d.h.Version) || !storedOrQueued {
		return d.migrate()
	}
	if err := m.awaitQueued(ctx); err != nil {
		return err
	}
	t, err := d.db.storedState(ctx, k, m.id, m.seq)
	if err != nil {
		return err
	}
	if dropsFields || t.Version == d.h.Version {
		d.snaps.asStored = encodedStateTail(t)
	}
	return nil
}

// deleteSnapshot removes a machine's snapshot at seq, and reports whether there was one. It fails
// for the base of the log.
func (db *DB) deleteSnapshot(ctx context.Context, k *kind, id string, seq uint64) (bool, error) {
	var found bool
	_, err := waitForWrite(ctx, func() *Ack {
		return db.write(ctx, request{k.at(id), opSnapshot, defaultWriteOptions}, func(d *draft) error {
			found = false
			if d.m.seq == 0 {
				return notFoundError(d.m)
			}
			if err := d.loadSnapshotIndex(ctx); err != nil {
				return err
			}
			if _, ok := d.m.snaps.Find(seq); !ok {
				return nil
			}
			if seq == d.h.Base {
				return fmt.Errorf("snapshot %d is the base of the log: the records after it need it", seq)
			}
			found = true
			d.dropSnapshots(seq)
			d.m.snaps = d.m.snaps.Without(seq)
			if d.h.Snapshot == seq {
				d.h.Snapshot = d.h.Base
				for _, e := range d.m.snaps.All {
					d.h.Snapshot = max(d.h.Snapshot, e.Seq)
				}
			}
			return nil
		})
	})
	if found && err == nil && k.strategy.keepsEvents() {
		err = db.forgetLive(ctx, k, id)
	}
	if found && k.tails != nil {
		k.tails.Reopen(ctx, id)
	}
	return found && err == nil, err
}

func (db *DB) listSnapshots(ctx context.Context, k *kind, id string, r SnapshotRange, yield func(SnapshotInfo, error) bool) {
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		yield(SnapshotInfo{}, outward(err))
		return
	}
	var list []SnapshotInfo
	log := db.logOf(k, id)
	add := func(e *machinelog.Entry) error {
		info := SnapshotInfo{Kind: k.name, ID: id, Seq: e.Seq}
		if e.Err != nil {
			info.Err = log.lost(e)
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
	err := log.retryPruned(ctx, func() (err error) {
		list = nil
		_, h, err = log.read(ctx, machinelog.Snapshots(engine.All).Backward(r.Newest), add)
		return err
	})
	for i := range list {
		list[i].Base = err == nil && list[i].Seq == h.Base
		if !yield(list[i], nil) {
			return
		}
	}
	if err != nil {
		yield(SnapshotInfo{}, outward(err))
	}
}

// retryPruned calls read, and calls it again if snapshots were pruned while it ran. That can happen
// because an engine reads large snapshots in several transactions.
func (l storedLog) retryPruned(ctx context.Context, read func() error) error {
	return retryRewritten(ctx, func() error { return l.explain(ctx, logVersion{}, read()) })
}

func snapshotInfo(k *kind, id string, r *record.Snapshot, base uint64) SnapshotInfo {
	return SnapshotInfo{Kind: k.name, ID: id, Seq: r.Seq, Phase: r.Phase, Version: unpackVersion(r.Version),
		Taken: stored(r.Time), Updated: stored(r.Updated), Size: len(r.State), Digest: fmt.Sprintf("%x", r.Digest),
		Base: r.Seq == base, Revision: r.Revision, RevisionName: r.RevisionName, Reason: r.Reason, Tags: slices.Clone(r.Tags)}
}
