package savepoint

import (
	"context"
	"errors"
	"fmt"
)

// A Machine gives an Update callback access to one machine. Only the callback's goroutine may use
// it. After the callback has returned, its methods return zero values or an error.
type Machine[S any] struct{ borrowed }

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

// ID returns the machine's ID.
func (m *Machine[S]) ID() string { return m.id }

// Head returns the machine's head, including the records of this Update. After the callback, it
// returns the zero Head.
func (m *Machine[S]) Head() Head { return m.head() }

func (b *borrowed) head() Head {
	if b.over() {
		return Head{}
	}
	return b.draft.head()
}

// State returns the machine's live state for reading; only events may change it. A change made
// through the pointer is not stored. If the change is detected, it is undone and counted in
// Stats.Mutations. Do not rely on that: only a sample of the successful Updates is checked for such
// changes.
//
// Call State again after Append or Save, because they may replace the state. After the callback,
// State returns nil.
func (m *Machine[S]) State() *S {
	if m.over() {
		return nil
	}
	m.draft.lendToCallback()
	return m.draft.valueForCallback().(*S)
}

// Append appends events in order, and stops at the first error. An error fails the entire Update,
// even if the callback returns nil. The caller keeps ownership of the events.
func (m *Machine[S]) Append(events ...Event[S]) error {
	if err := m.usable(); err != nil {
		return err
	}
	for _, ev := range events {
		if err := m.draft.append(ev); err != nil {
			return m.fail(err)
		}
	}
	m.lendAgain()
	return nil
}

// lendAgain resumes the check for direct modifications of the state after an event has changed it.
// The callback may still hold the pointer that Machine.State returned.
func (b *borrowed) lendAgain() {
	if b.draft.state.watched {
		b.draft.lendToCallback()
	}
}

// With sets options for the records that are appended after it: By, Because, Tag, Cause,
// Correlation or an Origin. Its tags replace all earlier tags. IfSeq, MustExist, Key and NoWait
// apply to the entire write, so With rejects them with ErrUnsupported.
func (m *Machine[S]) With(opts ...WriteOption) error { return m.with(opts) }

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

// Save replaces the machine's full state with the given state. The change counts as one record. An
// error fails the entire Update, even if the callback returns nil. The caller keeps ownership of
// the state. See [Store.Save] for the cost of a large state.
func (m *Machine[S]) Save(state S) error { return m.save(&state) }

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

// Delete marks the machine as deleted, as [Store.Delete] does, atomically with the other records of
// the Update. Records appended before it stay in the history. Afterwards, Head has Deleted set and
// State returns the kind's initial state (see Kind.New). A further Append or Save starts the
// machine again from that state, and its records continue the existing seq numbering.
//
// The error matches ErrNotFound if the machine does not exist, and ErrDeleted if it is already
// deleted. An error fails the entire Update, even if the callback returns nil.
func (m *Machine[S]) Delete() error { return m.delete() }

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
	case b.over():
		return errMachineEnded
	case b.tx != nil:
		return b.tx.failed
	}
	return b.failed
}

var errMachineEnded = errors.New("the Machine was used after its callback returned")

func (b *borrowed) over() bool { return b.draft == nil || b.tx != nil && b.tx.ended }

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
