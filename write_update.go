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

// ID returns the machine's ID.
func (m *Machine[S]) ID() string { return m.id }

// Head returns the machine's head, including the records of this Update. After the callback, it
// returns the zero Head.
func (m *Machine[S]) Head() Head { return m.head() }

func (m *borrowed) head() Head {
	if m.over() {
		return Head{}
	}
	return m.draft.head()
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
func (m *borrowed) lendAgain() {
	if m.draft.state.watched {
		m.draft.lendToCallback()
	}
}

// With sets options for the records that are appended after it: By, Because, Tag, Cause,
// Correlation or an Origin. Its tags replace all earlier tags. IfSeq, MustExist, Key and NoWait
// apply to the entire write, so With rejects them with ErrUnsupported.
func (m *Machine[S]) With(opts ...WriteOption) error { return m.with(opts) }

func (m *borrowed) with(opts []WriteOption) error {
	if err := m.usable(); err != nil {
		return err
	}
	o := *m.draft.opt
	o.tags = nil
	o.add(opts)
	if o.conditions != m.draft.opt.conditions {
		return m.fail(fmt.Errorf("%w: IfSeq, MustExist, Key and NoWait apply to the entire write: pass them to the call that starts the write, such as Store.Update, instead of to With", ErrUnsupported))
	}
	m.draft.opt = &o
	return nil
}

// Save replaces the machine's full state with the given state. The change counts as one record. An
// error fails the entire Update, even if the callback returns nil. The caller keeps ownership of
// the state. See [Store.Save] for the cost of a large state.
func (m *Machine[S]) Save(state S) error { return m.save(&state) }

func (m *borrowed) save(state any) error {
	if err := m.usable(); err != nil {
		return err
	}
	enc, err := m.draft.encodeSaved(state)
	if err == nil {
		m.draft.noteSave(enc)
		err = m.draft.replace(reasonSaved, enc)
	}
	if err != nil {
		return m.fail(err)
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

func (m *borrowed) delete() error {
	if err := m.usable(); err != nil {
		return err
	}
	m.draft.reclaimFromCallback()
	if err := m.draft.delete(); err != nil {
		return m.fail(err)
	}
	return nil
}

// usable returns the reason why nothing more can be appended, or nil.
func (m *borrowed) usable() error {
	switch {
	case m.over():
		return errMachineEnded
	case m.tx != nil:
		return m.tx.failed
	}
	return m.failed
}

var errMachineEnded = errors.New("the Machine was used after its callback returned")

func (m *borrowed) over() bool { return m.draft == nil || m.tx != nil && m.tx.ended }

// fail makes the entire Update fail, whatever its callback returns.
func (m *borrowed) fail(err error) error {
	if m.tx != nil {
		m.tx.failed = m.draft.errorf("write to", err)
		return m.tx.failed
	}
	m.failed = err
	return err
}

func (m *borrowed) end() { m.draft = nil }
