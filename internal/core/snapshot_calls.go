package core

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/savepoint"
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
		// The live state may derive from the deleted snapshot, so the next snapshot would bring the
		// deleted content back. Its digest lets the next load notice if it computes another state.
		var m *Machine
		if m, err = db.acquireIdle(ctx, k, id, false); err == nil {
			db.forgetOrRelease(m)
			db.Release(m)
		}
	}
	if found && k.Tails != nil {
		k.Tails.Reopen(ctx, id)
	}
	return found && err == nil, err
}

// SnapshotInfo returns what applications see of a snapshot. base is the seq at which its log starts.
func SnapshotInfo(k *Kind, id string, r *record.Snapshot, base uint64) savepoint.SnapshotInfo {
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
