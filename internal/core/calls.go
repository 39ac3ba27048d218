package core

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// This file holds the parts of the root package's methods that do not depend on the state type.

// OpenedPath implements DB.Path.
func (db *DB) OpenedPath() string { return db.Path }

// OpenReport implements DB.OpenReport.
func (db *DB) OpenReport() engine.OpenReport { return db.Report }

// Downtime implements DB.Downtime.
func (db *DB) Downtime(since time.Time) time.Duration { return db.Uptime.Downtime(since) }

// KindOrStub returns the kind with the given name, or a stub if it is not registered.
func (db *DB) KindOrStub(name string) *Kind { return db.Kinds.FindOrStub(name) }

// Ref is like At, for an address that outlives the call and remembers its machine.
func (k *Kind) Ref(id string) Address {
	at := k.At(strings.Clone(id))
	at.Last = new(atomic.Pointer[Machine])
	return at
}

// AppendAndWait implements Store.Append.
func (db *DB) AppendAndWait(ctx context.Context, at Address, ev any, opts []savepoint.WriteOption) (savepoint.Head, error) {
	return WaitForWrite(ctx, func() *Ack { return db.Append(ctx, at, ev, OpAppend, opts) })
}

// UpdateAndWait implements Store.Update. fn is a func(*Machine[S]) error.
func (db *DB) UpdateAndWait(ctx context.Context, at Address, fn any, opts []savepoint.WriteOption) (savepoint.Head, error) {
	return WaitForWrite(ctx, func() *Ack { return db.updateOne(ctx, at, fn, OpUpdate, opts) })
}

// GoUpdate implements Store.GoUpdate. fn is a func(*Machine[S]) error.
func (db *DB) GoUpdate(ctx context.Context, at Address, fn any, opts []savepoint.WriteOption) *Ack {
	return db.updateOne(ctx, at, fn, OpGoUpdate, opts)
}

// updateOne queues an Update of one machine.
func (db *DB) updateOne(ctx context.Context, at Address, fn any, op Op, opts []savepoint.WriteOption) *Ack {
	return db.Write(ctx, at, op, savepoint.NewWriteOptions(opts), func(d *Draft) error {
		return at.Kind.Update(fn, d.Borrow(ctx, at.ID, fn))
	})
}

// Run runs the callback of a Store's Update, and then ends its access to the draft. isNil reports
// whether the application's function, which callback wraps, is nil.
func (b *Borrowed) Run(isNil bool, callback func() error) (err error) {
	defer b.End()
	if isNil {
		return errors.New("the callback is nil")
	}
	defer savepoint.Guard("the callback", &err)
	if err := callback(); err != nil {
		return savepoint.RefusalOfCallback(b.Ctx, b.Draft.M.Kind.Name, b.ID, err, b.Failed)
	}
	return b.Failed
}

// MachineID implements Machine.ID.
func (b *Borrowed) MachineID() string { return b.ID }

// State implements Machine.State. It returns an *S, or nil once the callback has returned.
func (b *Borrowed) State() any {
	if b.CallbackReturned() {
		return nil
	}
	b.Draft.LendToCallback()
	return b.Draft.ValueForCallback()
}

// Append implements Machine.Append, for the events event(0) to event(n-1).
func (b *Borrowed) Append(n int, event func(i int) any) error {
	if err := b.Usable(); err != nil {
		return err
	}
	for i := range n {
		if err := b.Draft.Append(event(i)); err != nil {
			return b.Fail(err)
		}
	}
	b.LendAgain()
	return nil
}

// Events implements Store.Events.
func (db *DB) Events(ctx context.Context, k *Kind, id string, r EventRange, yield func(savepoint.AnyRecord, error) bool) {
	db.ReadEvents(ctx, k.At(id), r, (*LogPages).Entry, yield)
}

// AnyEvents implements DB.Events.
func (db *DB) AnyEvents(ctx context.Context, kind, id string, r EventRange, yield func(savepoint.AnyRecord, error) bool) {
	db.ReadEvents(ctx, db.Kinds.FindOrStub(kind).At(id), r, (*LogPages).AnyEntry, yield)
}

// UnfinishedAck returns the Ack of the write that err reports as in doubt, if its caller has stopped
// waiting for it. Otherwise it returns nil.
func UnfinishedAck(err error) *Ack {
	doubt, ok := errors.AsType[*savepoint.InDoubtError](err)
	if !ok {
		return nil
	}
	ack, _ := savepoint.AckOf(doubt).(*Ack)
	return ack
}
