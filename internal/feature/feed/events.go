package feed

import (
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Events implements Store.Events of the root package: it waits for a machine's queued writes, and
// then yields its records in r, decoded with the kind's types. Each gap is yielded as an error.
func Events(ctx context.Context, db *core.DB, k *core.Kind, id string, r core.EventRange, yield func(savepoint.AnyRecord, error) bool) {
	readEvents(ctx, db, db.PagesOf(k, id, r), r, (*core.LogPages).Entry, yield)
}

// AnyEvents implements DB.Events of the root package. It is like [Events], but the kind need not be
// registered; see [core.DB.DecodeRecord].
func AnyEvents(ctx context.Context, db *core.DB, kind, id string, r core.EventRange, yield func(savepoint.AnyRecord, error) bool) {
	log := db.PagesOf(db.Kinds.FindOrStub(kind), id, r)
	readEvents(ctx, db, log, r, core.AnyEntry(ctx), yield)
}

// readEvents yields the records of log, whose range is r.
func readEvents(
	ctx context.Context, db *core.DB, log *core.LogPages, r core.EventRange, decode core.RecordDecoder,
	yield func(savepoint.AnyRecord, error) bool,
) {
	checkStart := func() error {
		if r.InFile || log.Start() <= r.After || (r.To > 0 && r.To <= r.After) {
			return nil
		}
		return checkRemoved(ctx, log.StoredLog, log.Start(), time.Time{}, time.Time{})
	}
	if !r.Newest { // The caller learns of the missing records before it gets the later ones.
		log.Check = func(error) error {
			log.Check = nil
			return checkStart()
		}
	}
	_, err := db.AwaitDurable(ctx, log.Kind, log.ID)
	if err == nil {
		err = log.Records(ctx, decode, yield)
	}
	if err == nil && r.Newest && !log.Full() {
		err = checkStart()
	}
	deliveredRest := r.Newest && r.InFile && errors.Is(err, savepoint.ErrCompacted)
	if err != nil && !deliveredRest && !errors.Is(err, engine.Stop) {
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("events of %s %.60q: %w", log.Kind.Name, log.ID, err))
	}
}

// CheckComplete implements bridge.DB.CheckComplete.
func CheckComplete(ctx context.Context, log core.StoredLog, since, until time.Time) error {
	_, h, err := log.ReadHead(ctx)
	if err != nil || h.Base == 0 {
		return err
	}
	return checkRemoved(ctx, log, h.Base, since, until)
}

// checkRemoved returns ErrCompacted if a compaction may have removed records up to base, where a log
// starts, that were written between since and until. A zero time is no bound. The log of a fork also
// starts after record 1, but lacks nothing.
func checkRemoved(ctx context.Context, log core.StoredLog, base uint64, since, until time.Time) error {
	s, err := log.Base(ctx, base)
	switch {
	case errors.Is(err, savepoint.ErrCorrupt):
		// Under SnapshotOnly, each write moves the base and may remove the earlier snapshot.
		if _, h, err := log.ReadHead(ctx); err == nil && h.Base > base {
			return checkRemoved(ctx, log, h.Base, since, until)
		}
	case err != nil:
		return err
	case !s.FollowsRemoved(), since.After(core.TimeOf(s.Updated)), !until.IsZero() && until.Before(core.TimeOf(s.Created)):
		return nil
	}
	return archiving.CompactedError(ctx, log, base)
}
