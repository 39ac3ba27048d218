package rehearsal

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/extract"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// handedBack copies a machine that Close will hand back to the previous release. That release will
// start from the state and replay nothing, so the copy looks as if it had been compacted since.
// stored and h are the machine's head.
func (x *extractor) handedBack(ctx context.Context, k *core.Kind, id string, stored engine.Head, h record.Head) error {
	var state []byte
	var failed error
	err := withStateAt(ctx, x.db, k, id, stored.Seq, h.Digest, func(st any) {
		h.Version, state, failed = migration.HandedBack(k, id, stored.Seq, st)
	})
	switch {
	case err != nil:
		return err
	case failed != nil: // Close would fail too, so the machine must not merely be omitted.
		return fmt.Errorf("%s %q cannot be rolled back, so repair or delete it: %v", k.Name, id, failed)
	case state == nil: // It has been played and rewritten since.
		return savepoint.ErrNotFound
	}
	h.HandedBack, h.Recorded, h.RecordedShape = true, false, 0
	h.Base, h.Snapshot, h.Bytes, h.Gaps = stored.Seq, stored.Seq, 0, nil
	h.State, h.StateSeq, h.Labels = record.StateSum{}, 0, nil

	m := core.NewMachine(k, id)
	s := core.NewSnapshot(m, stored.Seq, h.Version, &h, state)
	s.Time, s.Reason = h.Updated, record.Migrated
	stored.Bytes = h.Append(nil, m.Key)
	excerpt := &extract.Excerpt{Head: stored, Snapshots: []engine.Snapshot{{Seq: stored.Seq, Bytes: s.Append(nil, m.Key)}}}
	secret, err := x.db.SecretOf(ctx, m.Key)
	if err != nil {
		return err
	}
	if secret != nil {
		excerpt.Seal(secret, m.Key)
	}
	return x.out.Copy(ctx, &extract.Machine{Key: m.Key, Kind: k.Number, Schema: h.Version, Excerpt: excerpt})
}
