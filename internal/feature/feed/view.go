package feed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// This file supports package view. Package bridge documents the operations.

// SubscribeView subscribes a view to a machine's commits. The caller must call the result's Stop.
func SubscribeView(db *core.DB, k *core.Kind, id string) exchange.Subscription {
	key := k.KeyOf(id)
	k.AddViewers(1)
	sub := db.Notifier.Subscribe(key)
	s := exchange.Subscription{
		Changed: sub.Signal,
		Closed:  db.Background.Done(),
		Stop: func() {
			db.Notifier.Unsubscribe(key, sub)
			k.AddViewers(-1)
		},
	}
	if stopped := db.Stopped(); stopped != nil {
		s.Ended = savepoint.Outwardf("watch %s %.60q: %w: %w", k.Name, id, savepoint.ErrStopped, stopped)
	}
	return s
}

// ReadForView returns the latest durable state of a machine for a view. A read waits for the queued
// writes that it has seen, and fails if one of them is rolled back. That must not end a watch, so
// ReadForView then tries again. It also continues after the engine's timeout, until ctx is done or
// the database stops.
func ReadForView(ctx context.Context, db *core.DB, at core.Address, changes *exchange.Changes) (exchange.Latest, error) {
	r := viewRead{db: db, changes: changes}
	for n := 1; ; n++ {
		err := db.ReadDurable(ctx, at, r.take, r.setHead)
		switch {
		case err == nil:
			return r.latest, nil
		case n == 1 && errors.Is(err, savepoint.ErrDeleted): // The deletion may not be stored yet.
			_, _ = db.AwaitDurable(ctx, at.Kind, at.ID) // The next read reports the outcome.
		case n < core.MaxConflicts && sawFailedWrite(err):
		case db.Timeout == nil || !isOutage(err) || db.Stopped() != nil:
			return r.latest, err
		case pace.Rest(ctx, 100*time.Millisecond) != nil:
			return r.latest, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		default:
			n = 0
		}
	}
}

// A viewRead collects what the watchers of a machine need.
type viewRead struct {
	db      *core.DB
	changes *exchange.Changes
	latest  exchange.Latest
}

func (r *viewRead) setHead(head savepoint.Head) error {
	r.latest.Head = head
	return nil
}

// isOutage reports whether a read has failed because the engine cannot be reached.
func isOutage(err error) bool {
	unavailable := errors.Is(err, savepoint.ErrUnavailable) && !outdated.Is(err)
	return unavailable || errors.Is(err, savepoint.ErrInDoubt)
}

// sawFailedWrite reports whether a read failed because a write that it waited for was rolled back.
func sawFailedWrite(err error) bool {
	return errors.Is(err, engine.ErrNothingStored) || errors.Is(err, savepoint.ErrDiskFull) ||
		errors.Is(err, savepoint.ErrAborted) || errors.Is(err, savepoint.ErrTooLarge)
}

// CheckSee runs call, which passes state to the see function of a view, and reports it if see has
// modified the state.
func CheckSee(db *core.DB, k *core.Kind, id string, see *exchange.Reader, state any, call func()) {
	before, err := k.Encode(state)
	call()
	if err != nil {
		return
	}
	see.Size.Store(int64(len(before)))
	if field, modified := k.ModifiedSince(before, state); modified {
		db.ReportSeeModified(k, id, see, field, "the change affects only that viewer's copy of the state, and is not stored")
	}
}
