package migration

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file reads what only earlier releases of the library have stored.

// storedStateUpTo is like [core.DB.StoredState], but skips a snapshot that is newer than the given
// version. Up to 0.2.0, Rebuild left such a snapshot on a record of an older version.
func storedStateUpTo(ctx context.Context, db *core.DB, k *core.Kind, id string, seq, version uint64) (*record.StateTail, error) {
	t, err := db.StoredState(ctx, k, id, seq)
	if err == nil && t.Version > version {
		t, _, err = db.StoredStateFrom(ctx, k, id, t.Seq-1, seq)
	}
	return t, err
}

// Savepoint 0.5.0 did not store the newer state in a rollback's record. It set that state aside in
// a snapshot whose reason ends with the rollback's label. Such a rollback may still be open, so
// pruning, compaction, Rebuild and Redact keep those snapshots, and canceling reads them.

// takeSetAside returns the oldest state that rollback r has set aside and after which the machine
// was not played, or nil. It removes the labels up to that state. played reports that there is an
// earlier state, which cannot return.
func takeSetAside(ctx context.Context, d *core.Draft, r *kindnote.Rollback) (n *record.Newer, played bool, err error) {
	m, label := d.Machine, r.Label()
	if err := m.AwaitQueued(ctx); err != nil {
		return nil, false, err
	}
	var aside []*record.Snapshot
	log := d.DB.LogOf(m.Kind, m.ID)
	err = log.RetryPruned(ctx, func() error {
		aside = nil
		_, _, err := log.Read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
			if e.Err == nil && e.Snapshot.RollbackLabel() == label && e.Snapshot.Version <= m.Kind.PackedVersion {
				aside = append(aside, e.KeepSnapshot())
			}
			return nil
		})
		return err
	})
	if err != nil {
		return nil, false, err
	}
	next := m.Seq
	for _, s := range slices.Backward(aside) {
		then := core.HeadAtSnapshot(s)
		deleted := m.Head.Deleted && m.Head.Life == s.Life+1 && slices.Contains(s.Tags, record.TagRollback) // by TakeBack
		unplayed := next == s.Seq+1 || deleted
		if !unplayed {
			unplayed, err = d.DB.OnlyMaintainedSince(ctx, d.Machine, core.StampOf(s.Seq, &then))
			if errors.Is(err, savepoint.ErrCompacted) {
				unplayed, err = m.Head.Active() == then.Active(), nil
			}
		}
		if !unplayed {
			return n, err == nil && !m.Head.Deleted, err
		}
		next = s.Seq
		n = &record.Newer{
			Version:   s.Version,
			State:     s.State,
			TakenBack: r.ID(),
			Seq:       s.Seq,
			Active:    then.Active(),
			Timing:    s.Timing,
		}
		s.Reason = strings.TrimSuffix(s.Reason, label)
		s.Tags = slices.DeleteFunc(s.Tags, func(tag string) bool {
			return deleted && tag == record.TagRollback
		})
		d.RelabelSnapshot(s)
	}
	return n, false, nil
}
