package history

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Revisions implements Store.Revisions: it yields the head after each record that saved a revision,
// oldest first.
func Revisions(ctx context.Context, db *core.DB, k *core.Kind, id string, yield func(savepoint.Head, error) bool) {
	log := db.PagesOf(k, id, core.EventRange{})
	give := func(e *core.LogEntry) error {
		return core.StopUnless((e.Gap == nil && e.Envelope.Revision == 0) || yield(revisionHead(log, e)))
	}
	log.Check = func(error) error { // once, for the revision at the base
		log.Check = nil
		if log.KnownBase() == 0 {
			return nil
		}
		base, err := log.Snapshot(ctx, log.ParsedHead.Base)
		if err != nil || base == nil || !base.Saved {
			return nil
		}
		env := record.Envelope{
			Time:         base.Updated,
			Version:      base.Version,
			To:           base.Phase,
			Revision:     base.Revision,
			RevisionName: base.RevisionName,
		}
		return give(&core.LogEntry{Seq: base.Seq, Envelope: env})
	}
	_, err := db.AwaitDurable(ctx, k, id)
	if err == nil {
		err = log.Each(ctx, give)
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.Head{}, savepoint.Outwardf("revisions of %s %.60q: %w", k.Name, id, err))
	}
}

// revisionHead returns the head that the machine had after e, a record that saved a revision. If e
// is a gap in the log, it returns the gap as the error.
func revisionHead(log *core.LogPages, e *core.LogEntry) (savepoint.Head, error) {
	if e.Gap != nil {
		return savepoint.Head{Kind: log.Kind.Name, ID: log.ID, Seq: e.Gap.From}, e.Gap
	}
	h := core.PublicHead(log.Kind, log.ID, e.Seq, &record.Head{
		Phase:        e.Envelope.To,
		Version:      e.Envelope.Version,
		Created:      log.ParsedHead.Created,
		Updated:      e.Envelope.Time,
		Revision:     e.Envelope.Revision,
		RevisionName: e.Envelope.RevisionName,
	})
	h.Pos = e.Pos
	return h, nil
}

// savedRevision reports whether record seq of a machine saved a revision.
func savedRevision(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64) (saved bool, err error) {
	key := k.KeyOf(id)
	env, pos, err := db.LogAt(key).Record(ctx, seq)
	saved = env.Revision != 0
	if err == nil && pos == 0 {
		var base *record.Snapshot
		base, err = db.LogAt(key).Snapshot(ctx, seq)
		saved = base != nil && base.Saved
	}
	if err != nil {
		return false, core.WrapEngineError(k, id, err)
	}
	return saved, nil
}
