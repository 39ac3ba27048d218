package core

import (
	"bytes"
	"context"

	"github.com/liap-tui/savepoint/internal/run/sampling"
)

// lend lends the live state to functions of the kind. Whether that is compared is decided once for
// each event or full state, by callCheck or AddState.
func (d *Draft) lend() *loan {
	d.NoteLent()
	return d.DB.lend(d.Machine.Kind, d.Machine.ID, &d.Machine.Live, d.state.compared)
}

// NoteLent records that an application function sees the live state, so that Draft.rollback checks
// it for mutations.
func (d *Draft) NoteLent() { d.state.lent = true }

// borrow gives the callback of a Store's Update access to the draft.
func (d *Draft) borrow(ctx context.Context, id string, callback any) Borrowed {
	d.state.callback = callback
	return Borrowed{id: id, Ctx: ctx, Draft: d}
}

// valueForCallback returns the *S that a callback sees. For a deleted machine, that is the state
// that the next event starts from.
func (d *Draft) valueForCallback() any {
	if !d.Head.Deleted {
		return d.Value()
	}
	if d.state.blank == nil {
		k := d.Machine.Kind
		enc, err := k.EncodeInitial()
		if err == nil {
			d.state.blank, err = k.Decode(enc)
		}
		if err != nil { // The next event will fail with this error.
			d.state.blank = k.NewState()
		}
	}
	return d.Machine.Kind.Value(d.state.blank)
}

// lendToCallback lends the live state to the callback of an Update, which has asked for it. The
// callback keeps running while the library appends its events, so there is no call to wrap:
// reclaimFromCallback ends the loan.
func (d *Draft) lendToCallback() {
	s := &d.state
	k := d.Machine.Kind
	if d.Head.Deleted || s.loan != nil {
		return
	}
	if !s.asked {
		s.asked = true
		s.watched = k.mutations.due(sampling.Updates.For(d.stateSize()), &k.mutations.updates)
		if !s.watched {
			s.watched = sampling.NewFunctions.FirstOf(&k.mutations.callbacks, s.callback)
		}
	}
	s.loan = d.DB.lend(k, d.Machine.ID, &d.Machine.Live, s.watched)
	s.lent = true
	if !s.watched {
		d.Machine.expose()
	}
}

// reclaimFromCallback ends the loan that lendToCallback began, if there is one.
func (d *Draft) reclaimFromCallback() {
	if s := &d.state; s.loan != nil {
		s.loan.reclaim(borrower{function: "the callback of an Update", which: s.callback})
		s.loan = nil
	}
}

// checkExposed undoes any change that a callback has made to the live state since it was recorded.
// Large states are compared only as often as the kind's budget for encoding allows.
func (d *Draft) checkExposed() {
	m := d.Machine
	k := m.Kind
	if size := d.stateSize(); size > sampling.SmallState {
		now := m.slot.used.Load()
		if m.exposed = k.digests.Allows(now); !m.exposed {
			return
		}
		k.digests.Spend(now, int64(size))
	}
	if d.Head.Deleted { // The move starts from New.
		m.exposed = false
		return
	}
	live, err := appendState(d.made.payload[:0], d.Value())
	if err == nil {
		d.made.payload = live
	}
	stored := d.encodedAtHand()
	switch {
	case err != nil: // The move reports that.
	case bytes.Equal(live, d.recorded) || bytes.Equal(live, stored):
		m.exposed = false
	case stored != nil:
		m.exposed = false
		d.undoMutation(stored, live)
	default:
		_, _ = EncodeProven(d.DB, m, d, nil)
	}
}

// undoMutation replaces the live state, whose encoding is live, with the one in stored if their
// values differ. It needs no replay, which a nondeterministic Apply would make worthless.
func (d *Draft) undoMutation(stored, live []byte) {
	m := d.Machine
	k := m.Kind
	st, err := k.Decode(stored)
	if err != nil {
		return
	}
	want := k.EncodeOrNil(st) // The stored bytes may come from other Go types.
	if want != nil && changed(k, want, live) {
		m.Live = st
		d.DB.reportMutation(k, m.ID, earlierCall, changedField(k, want, live))
	}
}
