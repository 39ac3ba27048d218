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

// comparesBeforeApply reports whether the live state is compared with the recorded one before the
// draft's next event is applied. That is always so for a small state that a callback has seen. For
// other small states, and for large ones that a callback has seen, the kind's budget decides.
func (d *Draft) comparesBeforeApply() bool {
	m := d.Machine
	k := m.Kind
	size := d.stateSize()
	small := size <= sampling.SmallState
	switch {
	case !k.recordsLiveStates(), !small && !m.exposed:
		return false
	case small && m.exposed:
		return true
	}
	now := m.slot.used.Load()
	allowed := k.digests.Allows(now)
	if allowed {
		k.digests.Spend(now, int64(size))
	}
	return allowed
}

// undoMutation undoes any change that was made to the live state since it was recorded, and reports
// whether there was one. It usually needs no replay, which a nondeterministic Apply would make
// worthless.
func (d *Draft) undoMutation() (undone bool) {
	m := d.Machine
	k := m.Kind
	live, err := appendState(d.made.payload[:0], d.Value())
	if err == nil {
		d.made.payload = live
	}
	stored := d.encodedAtHand()
	if err == nil && (bytes.Equal(live, d.recorded) || bytes.Equal(live, stored)) {
		return false
	}
	compared := m.Live
	if stored == nil {
		m.exposed = true
		_, _ = EncodeProven(d.DB, m, d, nil) // The move reports an error.
	} else if before, err := k.Reencode(stored); err == nil { // Other Go types may have stored it.
		(&loan{d.DB, k.At(m.ID), &m.Live, before}).reclaim(earlierCall)
	}
	return m.Live != compared
}
