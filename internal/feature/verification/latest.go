package verification

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file finds where a verification starts if it needs to cover only the latest records.

// latestSnapshots is like Snapshots, but starts with the latest snapshot that precedes all records
// after v.afterPos.
func (v *Verifier) latestSnapshots(ctx context.Context) ([]record.Snapshot, error) {
	log := v.DB.LogOf(v.Kind, v.Machine.ID)
	verified, err := seqAtPosition(ctx, log, v.afterPos)
	if err != nil {
		return nil, err
	}
	var out []record.Snapshot
	size := 0
	head, h, err := log.Read(ctx, machinelog.Snapshots(engine.All).Backward(true), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return log.Lost(e)
		}
		size += len(e.Bytes)
		if size > v.maxSnapshotBytes && len(out) >= 2 {
			return engine.Stop
		}
		out = append(out, *e.KeepSnapshot())
		return core.StopUnless(e.Seq > verified)
	})
	if err != nil {
		return nil, err
	}
	slices.Reverse(out)
	return v.setHead(head, h, out)
}

// seqAtPosition returns the seq of the latest record at or before a position, or 0 if there is none.
func seqAtPosition(ctx context.Context, log core.StoredLog, pos uint64) (seq uint64, _ error) {
	head, _, err := log.ReadHead(ctx)
	if err != nil || head.Pos <= pos {
		return head.Seq, err
	}
	err = log.SearchBack(ctx, head.Seq, func(e *machinelog.Entry) error {
		if e.Err != nil || e.Pos > pos {
			return nil
		}
		seq = e.Seq
		return engine.Stop
	})
	return seq, core.WrapEngineError(log.Kind, log.ID, err)
}
