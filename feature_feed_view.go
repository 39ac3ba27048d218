package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/outdated"
)

// This file supports package view. See [bridge.Views].

// subscribeView subscribes a view to a machine.
func (db *DB) subscribeView(k *kind, id string) bridge.Subscription {
	key := k.keyOf(id)
	k.viewed.Add(1)
	sub := db.notifier.Subscribe(key)
	s := bridge.Subscription{Changed: sub.Signal, Closed: db.background.Done(), Stop: func() {
		db.notifier.Unsubscribe(key, sub)
		k.viewed.Add(-1)
	}}
	if stopped := db.committer.stopped.Load(); stopped != nil {
		s.Ended = outwardf("watch %s %.60q: %w: %w", k.name, id, ErrStopped, *stopped)
	}
	return s
}

// readThroughOutage is like readForView, but continues after the engine's timeout.
func (db *DB) readThroughOutage(ctx context.Context, at address, changes *bridge.Changes) (bridge.Latest, error) {
	for {
		latest, err := db.readForView(ctx, at, changes)
		outage := (errors.Is(err, ErrUnavailable) && !outdated.Is(err)) || errors.Is(err, ErrInDoubt)
		if db.timeout == nil || !outage || db.committer.stopped.Load() != nil {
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
func (db *DB) readForView(ctx context.Context, at address, changes *bridge.Changes) (latest bridge.Latest, err error) {
	read := func() error {
		return db.readDurable(ctx, at, func(m *machine) (err error) {
			latest, err = db.latestForView(m, changes)
			return err
		}, func(head Head) error {
			latest.Head = head
			return nil
		})
	}
	if err = read(); errors.Is(err, ErrDeleted) { // Load reports a deletion without waiting for it to be stored.
		_, _ = db.awaitDurable(ctx, at.kind, at.id) // The next read reports the outcome.
		err = read()
	}
	for n := 1; n < maxConflicts && sawFailedWrite(err); n++ {
		err = read()
	}
	return latest, err
}

// sawFailedWrite reports whether a read failed because a write that it waited for was rolled back.
func sawFailedWrite(err error) bool {
	return errors.Is(err, engine.ErrNothingStored) || errors.Is(err, ErrDiskFull) ||
		errors.Is(err, ErrAborted) || errors.Is(err, ErrTooLarge)
}

// checkSee runs call, which passes state to the see function of a view, and reports it if see has
// modified the state.
func (db *DB) checkSee(k *kind, id string, see *bridge.Reader, state any, call func()) {
	before, err := k.encode(state)
	call()
	if err != nil {
		return
	}
	see.Size.Store(int64(len(before)))
	if field, modified := k.modifiedSince(before, state); modified {
		db.seeModified(k, id, see, field, "the change affects only that viewer's copy of the state, and is not stored")
	}
}

// seeModified logs and counts that a see function has modified a state, and ends the reuse of
// copies by its view. There is nothing to undo, and no reason to check the kind's other functions
// more often, because see gets only copies.
func (db *DB) seeModified(k *kind, id string, see *bridge.Reader, field, detail string) {
	see.Caught.Store(true)
	by := borrower{function: "the see function of a view", which: see.Func}
	if db.metrics.mutations.add(k, id, by, field) {
		db.log.Error(fmt.Sprintf("%s changes %s of a %s: %s; each further call gets a new copy; copy slices and maps before you modify them",
			by, cmp.Or(field, "the state"), k.name, detail), "kind", k.name, "id", id)
	}
}
