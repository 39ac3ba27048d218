package savepoint

import (
	"context"
	"errors"
	"fmt"
)

// borrowed is the part of Machine that does not depend on the state type. The rest is compiled
// separately for each state type.
type borrowed struct {
	id     string
	ctx    context.Context
	draft  *draft // nil after the callback of a Store's Update
	tx     *Tx    // set in DB.Update; nil in Store.Update
	failed error  // the first error of a Store's Update
}

// borrow gives the callback of a Store's Update access to the draft.
func (d *draft) borrow(ctx context.Context, id string, callback any) borrowed {
	d.state.callback = callback
	return borrowed{id: id, ctx: ctx, draft: d}
}

func (b *borrowed) head() Head {
	if b.callbackReturned() {
		return Head{}
	}
	return b.draft.head()
}

// lendAgain resumes the check for direct modifications of the state after an event has changed it.
// The callback may still hold the pointer that Machine.State returned.
func (b *borrowed) lendAgain() {
	if b.draft.state.watched {
		b.draft.lendToCallback()
	}
}

func (b *borrowed) with(opts []WriteOption) error {
	if err := b.usable(); err != nil {
		return err
	}
	o := *b.draft.opt
	o.tags = nil
	o.add(opts)
	if o.conditions != b.draft.opt.conditions {
		return b.fail(fmt.Errorf("%w: IfSeq, MustExist, Key and NoWait apply to the entire write: pass them to the call that starts the write, such as Store.Update, instead of to With", ErrUnsupported))
	}
	b.draft.opt = &o
	return nil
}

func (b *borrowed) save(state any) error {
	if err := b.usable(); err != nil {
		return err
	}
	enc, err := b.draft.encodeSaved(state)
	if err == nil {
		b.draft.noteSave(enc)
		err = b.draft.replace(reasonSaved, enc)
	}
	if err != nil {
		return b.fail(err)
	}
	return nil
}

func (b *borrowed) delete() error {
	if err := b.usable(); err != nil {
		return err
	}
	b.draft.reclaimFromCallback()
	if err := b.draft.delete(); err != nil {
		return b.fail(err)
	}
	return nil
}

// usable returns the reason why nothing more can be appended, or nil.
func (b *borrowed) usable() error {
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
func (b *borrowed) callbackReturned() bool {
	if b.draft == nil {
		return true
	}
	return b.tx != nil && b.tx.ended
}

// fail makes the entire Update fail, whatever its callback returns.
func (b *borrowed) fail(err error) error {
	if b.tx != nil {
		b.tx.failed = b.draft.errorf("write to", err)
		return b.tx.failed
	}
	b.failed = err
	return err
}

func (b *borrowed) end() { b.draft = nil }
