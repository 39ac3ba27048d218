package feed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// This file supports package view. See [bridge.Views].

// SubscribeView subscribes a view to a machine's commits. The caller must call the result's Stop.
func SubscribeView(db *core.DB, k *core.Kind, id string) bridge.Subscription {
	key := k.KeyOf(id)
	k.AddViewers(1)
	sub := db.Notifier.Subscribe(key)
	s := bridge.Subscription{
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

// ReadThroughOutage returns the latest durable state of a machine for a view. Unlike readForView,
// it continues after the engine's timeout, until ctx is done or the database stops.
func ReadThroughOutage(ctx context.Context, db *core.DB, at core.Address, changes *bridge.Changes) (bridge.Latest, error) {
	for {
		latest, err := readForView(ctx, db, at, changes)
		unavailable := errors.Is(err, savepoint.ErrUnavailable) && !outdated.Is(err)
		outage := unavailable || errors.Is(err, savepoint.ErrInDoubt)
		if db.Timeout == nil || !outage || db.Stopped() != nil {
			return latest, err
		}
		if pace.Rest(ctx, 100*time.Millisecond) != nil {
			return latest, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// readForView returns the latest durable state of a machine. A read waits for the queued
// writes that it has seen, and fails if one of them is rolled back. Such a failure must not end a
// watch, so readForView then tries again.
func readForView(ctx context.Context, db *core.DB, at core.Address, changes *bridge.Changes) (latest bridge.Latest, err error) {
	read := func() error {
		return db.ReadDurable(ctx, at, func(m *core.Machine) (err error) {
			latest, err = latestForView(db, m, changes)
			return err
		}, func(head savepoint.Head) error {
			latest.Head = head
			return nil
		})
	}
	// Load reports a deletion without waiting for it to be stored.
	if err = read(); errors.Is(err, savepoint.ErrDeleted) {
		_, _ = db.AwaitDurable(ctx, at.Kind, at.ID) // The next read reports the outcome.
		err = read()
	}
	for n := 1; n < core.MaxConflicts && sawFailedWrite(err); n++ {
		err = read()
	}
	return latest, err
}

// sawFailedWrite reports whether a read failed because a write that it waited for was rolled back.
func sawFailedWrite(err error) bool {
	return errors.Is(err, engine.ErrNothingStored) || errors.Is(err, savepoint.ErrDiskFull) ||
		errors.Is(err, savepoint.ErrAborted) || errors.Is(err, savepoint.ErrTooLarge)
}

// CheckSee runs call, which passes state to the see function of a view, and reports it if see has
// modified the state.
func CheckSee(db *core.DB, k *core.Kind, id string, see *bridge.Reader, state any, call func()) {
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
