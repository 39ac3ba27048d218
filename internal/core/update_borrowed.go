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
	ID     string
	Ctx    context.Context
	Draft  *Draft // nil after the callback of a Store's Update
	tx     *Tx    // set in DB.Update; nil in Store.Update
	Failed error  // the first error of a Store's Update
}

// Borrow gives the callback of a Store's Update access to the draft.
func (d *Draft) Borrow(ctx context.Context, id string, callback any) Borrowed {
	d.state.callback = callback
	return Borrowed{ID: id, Ctx: ctx, Draft: d}
}

func (b *Borrowed) Head() savepoint.Head {
	if b.CallbackReturned() {
		return savepoint.Head{}
	}
	return b.Draft.Head()
}

// LendAgain resumes the check for direct modifications of the state after an event has changed it.
// The callback may still hold the pointer that Machine.State returned.
func (b *Borrowed) LendAgain() {
	if b.Draft.state.watched {
		b.Draft.LendToCallback()
	}
}

func (b *Borrowed) With(opts []savepoint.WriteOption) error {
	if err := b.Usable(); err != nil {
		return err
	}
	o := *b.Draft.Opt
	o.Tags = nil
	o.Add(opts)
	if o.Conditions != b.Draft.Opt.Conditions {
		return b.Fail(fmt.Errorf("%w: IfSeq, MustExist, Key and NoWait apply to the entire write: pass them to the call that starts the write, such as Store.Update, instead of to With", savepoint.ErrUnsupported))
	}
	b.Draft.Opt = &o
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
	case b.CallbackReturned():
		return errMachineEnded
	case b.tx != nil:
		return b.tx.failed
	}
	return b.Failed
}

var errMachineEnded = errors.New("the Machine was used after its callback returned")

// CallbackReturned reports whether the callback that was given the Machine has returned.
func (b *Borrowed) CallbackReturned() bool {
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
	b.Failed = err
	return err
}

func (b *Borrowed) End() { b.Draft = nil }
