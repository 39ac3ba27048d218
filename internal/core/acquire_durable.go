package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// AwaitDurable waits until the machine's in-memory writes are durable, so that the caller can read
// them from the engine. It returns the machine unlocked, and does not load it.
func (db *DB) AwaitDurable(ctx context.Context, k *Kind, id string) (*Machine, error) {
	if err := CheckID(id); err != nil {
		return nil, err
	}
	for n := 1; ; n++ {
		if db.Closed.Load() {
			return nil, savepoint.ErrClosed
		}
		m := k.machines.find(id)
		if m == nil {
			return NewMachine(k, id), nil
		}
		start := db.Timeout.Now()
		locked, err := m.LockUnlessLong(ctx, callback.Call)
		if err != nil {
			return nil, err
		}
		if !locked {
			return m, nil
		}
		err = db.Timeout.since(start)
		switch {
		case err != nil:
		case m.failed.Load():
			err = db.forgetFailed(ctx, m)
		default:
			err = db.compareHead(ctx, m)
		}
		if err != nil {
			m.Unlock()
			return nil, err
		}
		err = db.releaseWhenDurable(ctx, m)
		if !ReadAgain(ctx, n, err) {
			return m, err
		}
	}
}

// AwaitQueued waits until no step of a locked machine is queued.
func (m *Machine) AwaitQueued(ctx context.Context) error {
	latest := m.latest.Load()
	if m.pending.Load() == 0 || latest == nil {
		return nil
	}
	start := m.Kind.timeout.Now()
	err := m.Kind.timeout.limit(ctx, latest.await)
	if err == nil && latest.err != nil {
		err = m.Kind.timeout.since(start)
	}
	if err != nil {
		return fmt.Errorf("wait for queued writes of %s %q: %w", m.Kind.Name, m.ID, err)
	}
	return nil
}

// AwaitStored is like AwaitQueued, but also returns an error if one of the steps was not stored.
func (m *Machine) AwaitStored(ctx context.Context) error {
	err := m.AwaitQueued(ctx)
	if err == nil && m.failed.Load() {
		return errEarlierFailed
	}
	return err
}

// releaseWhenDurable unlocks a machine, then waits until all writes that its in-memory state
// included are durable.
func (db *DB) releaseWhenDurable(ctx context.Context, m *Machine) error {
	unsaved := m.unsaved != nil
	durable := !unsaved && m.durable.Load() == m.Seq && m.pending.Load() == 0
	if durable {
		db.Release(m)
		return nil
	}
	ack := m.awaited()
	db.Release(m)
	if unsaved {
		err := db.save(ctx, m.Kind, m.ID, ack)
		if errors.Is(err, savepoint.ErrConflict) {
			err = racedError{err}
		}
		return err
	}
	// Unlike its writer, a reader need not learn the outcome.
	if db.Timeout != nil && db.Callbacks.CheckAlone() == nil {
		if err := db.Timeout.limit(ctx, ack.await); errors.Is(err, savepoint.ErrUnavailable) {
			return err
		}
	}
	if err := waitRaced(ctx, ack); err != nil {
		if _, raced := errors.AsType[racedError](err); raced {
			return err
		}
		return fmt.Errorf("the state that was read from %s %q is not durable, because it includes a queued write that was not confirmed as stored: %w",
			m.Kind.Name, m.ID, err)
	}
	return nil
}

// waitRaced waits for a write. It returns a racedError if another process wrote first.
func waitRaced(ctx context.Context, ack *Ack) error {
	_, err := ack.wait(ctx)
	if err != nil && ack.Resolved() && ack.LostToOtherProcess() {
		return racedError{err}
	}
	return err
}

// racedError means that the state a reader saw was not stored, because another process wrote to the
// machine first. The read can be retried.
type racedError struct{ error }

// LostRace marks err as the result of a race with another writer, so that [ReadAgain] allows a
// retry.
func LostRace(err error) error { return racedError{err} }

func (e racedError) Unwrap() error { return e.error }

// ReadAgain reports whether a read that failed with err on its nth attempt should be retried. If
// so, it first waits briefly.
func ReadAgain(ctx context.Context, n int, err error) bool {
	if err == nil { // Avoid the cost of AsType on the common path.
		return false
	}
	_, raced := errors.AsType[racedError](err)
	if !raced || n >= MaxConflicts {
		return false
	}
	return WaitAfterConflict(ctx, n)
}
