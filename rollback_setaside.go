package savepoint

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Savepoint 0.5.0 did not store the newer state in a rollback's record. It set that state aside in a
// snapshot whose reason ends with the rollback's label. Such a rollback may still be open, so
// pruning, compaction, Rebuild and Redact keep those snapshots, and canceling reads them.

// takeSetAside returns the oldest state that rollback r has set aside and after which the machine
// was not played, or nil. It removes the labels up to that state. played reports that there is an
// earlier state, which cannot return.
func (d *draft) takeSetAside(ctx context.Context, r *kindnote.Rollback) (n *record.Newer, played bool, err error) {
	m, label := d.m, r.Label()
	if err := m.awaitQueued(ctx); err != nil {
		return nil, false, err
	}
	var aside []*record.Snapshot
	_, _, err = d.db.logOf(m.kind, m.id).read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err == nil && e.Snapshot.RollbackLabel() == label && e.Snapshot.Version <= m.kind.packed {
			aside = append(aside, e.KeepSnapshot())
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	next := m.seq
	for _, s := range slices.Backward(aside) {
		then := headOf(s)
		deleted := m.h.Deleted && m.h.Life == s.Life+1 && slices.Contains(s.Tags, record.TagRollback) // by TakeBack
		unplayed := next == s.Seq+1 || deleted
		if !unplayed {
			if unplayed, err = d.onlyMaintainedSince(ctx, stampOf(s.Seq, &then)); errors.Is(err, ErrCompacted) {
				unplayed, err = m.h.Active() == then.Active(), nil
			}
		}
		if !unplayed {
			return n, err == nil && !m.h.Deleted, err
		}
		next = s.Seq
		n = &record.Newer{Version: s.Version, State: s.State, TakenBack: r.ID(), Seq: s.Seq, Active: then.Active(), Timing: s.Timing}
		s.Reason = strings.TrimSuffix(s.Reason, label)
		s.Tags = slices.DeleteFunc(s.Tags, func(tag string) bool { return deleted && tag == record.TagRollback })
		d.relabelSnapshot(s)
	}
	return n, false, nil
}
