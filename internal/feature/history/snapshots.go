package history

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// SnapshotRange selects snapshots of a machine. It mirrors the root package's SnapshotRange, which
// documents the fields.
type SnapshotRange struct {
	Newest bool
	Limit  int
	Tag    string
}

// ListSnapshots waits for a machine's queued writes, and then yields its snapshots in r. An
// unreadable snapshot has Err set. Any other error is yielded last.
func ListSnapshots(
	ctx context.Context, db *core.DB, k *core.Kind, id string, r SnapshotRange,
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
			info = core.SnapshotInfo(k, id, e.Snapshot, engine.All)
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
