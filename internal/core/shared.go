package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// With Options.Shared, the engine checks each write against the stored head. This file does
// the same for results that write nothing, such as refusals and repeats. It leaves their machines
// untouched, because a new token would make the writes of other processes conflict.

// recheck returns an error unless the state of a locked machine is still the latest stored one.
// It first waits for the machine's queued writes. The error is a racedError if another process has
// written to the machine.
func (db *DB) recheck(ctx context.Context, m *Machine) error {
	if err := m.AwaitQueued(ctx); err != nil {
		return err
	}
	if m.failed.Load() && !m.raced.Load() {
		return errEarlierFailed
	}
	start := time.Now()
	head, err := db.LogAt(m.Key).Head(ctx)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		db.Timeout.readEnded(ctx, start, err)
		return err
	}
	headUnchanged := err == nil && head.Seq == m.queued && head.Token == m.token.Token
	if headUnchanged && !m.failed.Load() {
		return nil
	}
	conflict := &savepoint.ConflictError{
		Kind:  m.Kind.Name,
		ID:    m.ID,
		Want:  m.queued,
		Have:  head.Seq,
		Other: head.Seq == m.queued,
	}
	hadUnsaved := db.failUnsaved(m, conflict) // They can never be stored.
	if hadUnsaved {
		m.failed.Store(true)
	}
	return racedError{conflict}
}

// recheckAll is like recheck for machines that were read in the given order. If it returns nil, the
// database held all of their states at one time.
func (db *DB) recheckAll(ctx context.Context, machines []*Machine) error {
	if !db.Options.Shared {
		return nil
	}
	for i, m := range machines {
		if i == len(machines)-1 && m.compared {
			break
		}
		if err := db.recheck(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// undecidedAck returns the Ack of a call whose result could not be confirmed. After a racedError,
// WaitForWrite makes the call again.
func undecidedAck(err error) *Ack {
	raced, again := errors.AsType[racedError](err)
	if again {
		err = raced.error
	}
	ack := RefusedAck(err)
	ack.again = again
	return ack
}

// absenceCheck returns a write that changes nothing, and makes its step conflict if the machine
// with the given key exists.
func absenceCheck(key string) engine.Write { return engine.Write{Machine: key, Purge: true} }

// sharesEngine reports whether other processes can write. They cannot write to a file, even with
// Options.Shared.
func (db *DB) sharesEngine() bool { return db.Options.Shared && db.Options.Engine != nil }

// unconfirmed reports whether a failover could lose the records from which a locked machine was
// loaded. A database server may show the write of another process before a standby has received it.
func (db *DB) unconfirmed(m *Machine) bool {
	return db.sharesEngine() && m.LoadedAt > 0 && !m.confirmed && m.durable.Load() <= m.LoadedAt
}

// confirm returns result once the state of a locked machine is known to be durable, or else a
// failed Ack. It consumes a reserved queue slot.
//
// A commit makes all earlier ones durable, so confirm commits an empty step. It then checks that
// the state is still there, since a failover may have come first.
func (db *DB) confirm(ctx context.Context, m *Machine, result *Ack) *Ack {
	ack := NewAck(OpFlush, time.Now())
	ack.kind = m.Kind
	// No ID is empty, so this check always passes.
	db.push(&step{ack: ack, writes: []engine.Write{absenceCheck(m.Kind.KeyOf(""))}}, 0)
	err := m.Kind.timeout.limit(ctx, ack.await)
	if err == nil {
		err = ack.err
	}
	// The step has no effect, whether or not it was committed.
	if doubt, ok := errors.AsType[*savepoint.InDoubtError](err); ok {
		err = fmt.Errorf("%w: %v", savepoint.ErrUnavailable, doubt.Cause)
	}
	if err == nil {
		err = db.recheck(ctx, m)
	}
	if err != nil {
		return undecidedAck(fmt.Errorf("confirm that %s %q is durable: %w", m.Kind.Name, m.ID, err))
	}
	m.confirmed = true
	return result
}
