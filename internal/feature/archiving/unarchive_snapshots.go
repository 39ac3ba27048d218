package archiving

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// addSnapshots stores snapshots among the restored records, so that a read of a past state need not
// replay all records before it. No result depends on them, so a failure is only logged.
func (u *Unarchiver) addSnapshots(ctx context.Context) {
	err := core.RetryRewritten(ctx, func() error { return u.tryAddSnapshots(ctx) })
	if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
		u.DB.Log.Info("archived records were restored without snapshots, so their past states may be slow to read",
			"kind", u.Kind.Name, "id", u.ID, "error", err)
	}
}

// tryAddSnapshots computes the snapshots without the machine's lock, and stores them in one write.
func (u *Unarchiver) tryAddSnapshots(ctx context.Context) error {
	db, at := u.DB, u.Kind.At(u.ID)
	log := db.LogOf(u.Kind, u.ID)
	stored, before, err := log.ReadHead(ctx)
	if err != nil {
		return err
	}
	seen := core.LogVersionOf(&stored, &before)
	made, err := db.RecomputeSnapshots(ctx, at, &before)
	if err != nil || len(made) == 0 {
		return log.Explain(ctx, seen, err)
	}
	queue := func(ctx context.Context, m *core.Machine) (*core.Ack, error) {
		head, h, err := log.ReadHead(ctx)
		if err != nil {
			return nil, err
		}
		if seen.Check(&head, &h) != nil || !slices.Equal(h.Gaps, before.Gaps) {
			return nil, core.ErrRewritten
		}
		// The new version of the log makes a running redaction start again, and so find the snapshots.
		w := core.WriteRewritten(&head, h.Digest, h.Digest)
		for _, s := range made {
			w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: s.Seq, Bytes: s.Append(nil, m.Key)})
		}
		for db.Fits(&w, core.BytesOf(&w)+int64(len(head.Bytes))) != nil {
			if w.Snapshots = everySecond(w.Snapshots); len(w.Snapshots) == 0 {
				return nil, nil
			}
		}
		return db.PushHead(m, &h, w, core.NewAck(core.OpUnarchive, time.Now())), nil
	}
	return db.Rewrite(ctx, at, core.Rewriting{Queue: queue})
}

// everySecond returns the second snapshot, the fourth, and so on.
func everySecond(all []engine.Snapshot) (kept []engine.Snapshot) {
	for i := 1; i < len(all); i += 2 {
		kept = append(kept, all[i])
	}
	return kept
}
