package migration

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// checkHistory upcasts the stored records and snapshots of a machine, and returns an error if a
// migration fails on one of them. Loading the latest state may not need the older data, but reading
// past states, Verify and Rebuild do. checkHistory skips data that is corrupt or whose version has
// no migration path. It does nothing in a rollback.
//
// In a recorded kind, each record holds a state to upcast, so only a dry run goes back beyond the
// latest snapshot. The migration leaves the older data as it is, and the weekly sweep of the
// background verification reads it.
func (m *Migrator) checkHistory(ctx context.Context, id string) error {
	if !m.upgrades() {
		return nil
	}
	log, u := m.DB.LogOf(m.Kind, id), &core.Upcaster{Kind: m.Kind, ID: id}
	want := log.All()
	if m.Kind.Recorded && !m.Options.DryRun {
		want = machinelog.NewestSnapshot(engine.All).AndRecords(engine.All)
	}
	return core.RetryRewritten(ctx, func() error {
		_, err := log.Walk(ctx, want.DespiteHead(), historyCheck(log, u)) // The caller checks the head.
		return log.Explain(ctx, core.LogVersion{}, err)
	})
}

// historyCheck returns a function that calls u.Check for an entry of the log, and for the state
// that it has recorded. It expects the snapshots before the records.
func historyCheck(log core.StoredLog, u *core.Upcaster) func(*machinelog.Entry) error {
	recorded := map[uint64][]byte{} // by seq, until the next record has been read
	return func(e *machinelog.Entry) error {
		state, _ := log.RecordedAt(e, recorded[e.Seq-1]) // nil if it is corrupt
		if state != nil {
			recorded[e.Seq] = state
		}
		if err := u.Check(e); err != nil || e.IsSnapshot {
			return err
		}
		delete(recorded, e.Seq-1)
		if state == nil || !e.Record.Recorded() {
			return nil
		}
		s := &record.Snapshot{Version: e.Record.Version, State: state}
		return u.Check(&machinelog.Entry{Seq: e.Seq, IsSnapshot: true, Snapshot: s})
	}
}
