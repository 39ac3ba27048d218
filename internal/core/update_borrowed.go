package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Borrowed is the part of Machine that does not depend on the state type. The rest is compiled
// separately for each state type.
type Borrowed struct {
	id     string
	Ctx    context.Context
	Draft  *Draft // nil after the callback of a Store's Update
	tx     *Tx    // set in DB.Update; nil in Store.Update
	failed error  // the first error of a Store's Update
}

// borrow gives the callback of a Store's Update access to the draft.
func (d *Draft) borrow(ctx context.Context, id string, callback any) Borrowed {
	d.state.callback = callback
	return Borrowed{id: id, Ctx: ctx, Draft: d}
}

func (b *Borrowed) Head() savepoint.Head {
	if b.callbackReturned() {
		return savepoint.Head{}
	}
	return b.Draft.PublicHead()
}

// lendAgain resumes the check for direct modifications of the state after an event has changed it.
// The callback may still hold the pointer that Machine.State returned.
func (b *Borrowed) lendAgain() {
	if b.Draft.state.watched {
		b.Draft.lendToCallback()
	}
}

func (b *Borrowed) With(opts []savepoint.WriteOption) error {
	if err := b.Usable(); err != nil {
		return err
	}
	o := *b.Draft.Options
	o.Tags = nil
	o.Add(opts)
	if o.Conditions != b.Draft.Options.Conditions {
		return b.Fail(fmt.Errorf("%w: IfSeq, MustExist, Key and NoWait apply to the entire write: pass them to the call that starts the write, such as Store.Update, instead of to With", savepoint.ErrUnsupported))
	}
	b.Draft.Options = &o
	return nil
}

func (b *Borrowed) Save(state any) error {
	if err := b.Usable(); err != nil {
		return err
	}
	enc, err := b.Draft.encodeSaved(state)
	if err == nil {
		b.Draft.noteSave(enc)
		err = b.Draft.Replace(record.Saved, enc)
	}
	if err != nil {
		return b.Fail(err)
	}
	return nil
}

func (b *Borrowed) Delete() error {
	if err := b.Usable(); err != nil {
		return err
	}
	b.Draft.reclaimFromCallback()
	if err := b.Draft.delete(); err != nil {
		return b.Fail(err)
	}
	return nil
}

// Usable returns the reason why nothing more can be appended, or nil.
func (b *Borrowed) Usable() error {
	switch {
	case b.callbackReturned():
		return errMachineEnded
	case b.tx != nil:
		return b.tx.failed
	}
	return b.failed
}

var errMachineEnded = errors.New("the Machine was used after its callback returned")

// callbackReturned reports whether the callback that was given the Machine has returned.
func (b *Borrowed) callbackReturned() bool {
	if b.Draft == nil {
		return true
	}
	return b.tx != nil && b.tx.ended
}

// Fail makes the entire Update fail, whatever its callback returns.
func (b *Borrowed) Fail(err error) error {
	if b.tx != nil {
		b.tx.failed = b.Draft.errorf("write to", err)
		return b.tx.failed
	}
	b.failed = err
	return err
}

func (b *Borrowed) end() { b.Draft = nil }

// UpdateAndWait implements Store.Update. fn is a func(*Machine[S]) error.
func (db *DB) UpdateAndWait(ctx context.Context, at Address, fn any, opts []savepoint.WriteOption) (savepoint.Head, error) {
	return WaitForWrite(ctx, func() *Ack { return db.updateOne(ctx, at, fn, OpUpdate, opts) })
}

// GoUpdate implements Store.GoUpdate. fn is a func(*Machine[S]) error.
func (db *DB) GoUpdate(ctx context.Context, at Address, fn any, opts []savepoint.WriteOption) *Ack {
	return db.updateOne(ctx, at, fn, opGoUpdate, opts)
}

// updateOne queues an Update of one machine.
func (db *DB) updateOne(ctx context.Context, at Address, fn any, op Op, opts []savepoint.WriteOption) *Ack {
	return db.Write(ctx, at, op, savepoint.NewWriteOptions(opts), func(d *Draft) error {
		return at.Kind.Update(fn, d.borrow(ctx, at.ID, fn))
	})
}

// Run runs the callback of a Store's Update, and then ends its access to the draft. isNil reports
// whether the application's function, which callback wraps, is nil.
func (b *Borrowed) Run(isNil bool, callback func() error) (err error) {
	defer b.end()
	if isNil {
		return errors.New("the callback is nil")
	}
	defer savepoint.Guard("the callback", &err)
	if err := callback(); err != nil {
		return savepoint.RefusalOfCallback(b.Ctx, b.Draft.Machine.Kind.Name, b.id, err, b.failed)
	}
	return b.failed
}

// MachineID implements Machine.ID.
func (b *Borrowed) MachineID() string { return b.id }

// State implements Machine.State. It returns an *S, or nil once the callback has returned.
func (b *Borrowed) State() any {
	if b.callbackReturned() {
		return nil
	}
	b.Draft.lendToCallback()
	return b.Draft.valueForCallback()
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
	b.lendAgain()
	return nil
}
