package savepoint

import (
	"fmt"
	"path"
	"reflect"
	"runtime"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/run/sampling"
)

// To give a live state to an application function that may only read it, wrap the call:
//
//	db.lend(k, id, &st, compare).to(borrower{function: "Phase"}, func() { ... })
//
// If compare is set, a change that the function makes to the state is undone and reported; see
// mutation.go. The first part of this file is that wrapper. The second decides which loans are
// compared, for each place where states are lent.

// A loan gives a state to application functions that may only read it. A loan that is not compared
// is nil, so that it costs next to nothing.
type loan struct {
	db *DB
	address
	state  *any   // the *State[S], which is replaced if a function changes it
	before []byte // its encoding when it was lent
}

// lend begins a loan of *st, which lasts until the library changes the state. If compare is set, it
// encodes the state. A state that cannot be encoded is not compared.
func (db *DB) lend(k *kind, id string, st *any, compare bool) *loan {
	if !compare {
		return nil
	}
	return newLoan(db, k, id, st)
}

// newLoan is separate from lend so that lend is inlined.
func newLoan(db *DB, k *kind, id string, st *any) *loan {
	before := encodeOrNil(k, *st)
	if before == nil {
		return nil
	}
	return &loan{db, k.at(id), st, before}
}

// to runs call, which passes the state to b, and then reclaims the state. It is small enough to
// be inlined, along with call.
func (l *loan) to(b borrower, call func()) {
	call()
	l.reclaim(b)
}

// reclaim undoes and reports any change that b has made to the state, if the loan is compared.
func (l *loan) reclaim(b borrower) {
	if l == nil {
		return
	}
	k := l.kind
	field, modified := k.modifiedSince(l.before, k.value(*l.state))
	if !modified {
		return
	}
	if undone, err := k.decode(l.before); err == nil {
		l.db.mutated(k, l.id, b, field)
		*l.state = undone
	}
}

// A borrower identifies an application function in the report of a mutation. It fits in four words,
// so the compiler keeps it in registers.
type borrower struct {
	function string
	which    any // the *eventType that has the method, the callback itself, or nil
}

// name returns what the function is, such as "Check of event played".
func (b borrower) name() string {
	if t, ok := b.which.(*eventType); ok {
		return b.function + " of event " + t.name
	}
	return b.function
}

// source returns the name and location of the callback, such as "game.(*Table).Deal.func1,
// table.go:42", or "" if there is none.
func (b borrower) source() string {
	v := reflect.ValueOf(b.which)
	if v.Kind() != reflect.Func {
		return ""
	}
	f := runtime.FuncForPC(v.Pointer())
	if f == nil {
		return ""
	}
	file, line := f.FileLine(v.Pointer())
	return fmt.Sprintf("%s, %s:%d", path.Base(f.Name()), path.Base(file), line)
}

func (b borrower) String() string {
	if source := b.source(); source != "" {
		return b.name() + " (" + source + ")"
	}
	return b.name()
}

// lend lends the live state to functions of the kind. Whether that is compared is decided once for
// each event or full state, by checkEvent or addState.
func (d *draft) lend() *loan {
	d.state.lent = true
	return d.db.lend(d.m.kind, d.m.id, &d.m.live, d.state.compared)
}

// checkEvent calls the Check of an event, if it has one.
func (d *draft) checkEvent(t *eventType, ev any) (err error) {
	k := d.m.kind
	d.state.compared = k.mutations.due(sampling.Events.For(d.stateSize()), &t.writes)
	if t.checks {
		d.state.checked = t
		d.lend().to(borrower{function: "Check", which: t}, func() { err = k.check(ev, d.value(), &d.meta) })
	}
	return err
}

// lendToCallback lends the live state to the callback of an Update, which has asked for it. The
// callback keeps running while the library appends its events, so there is no call to wrap:
// reclaimFromCallback ends the loan.
func (d *draft) lendToCallback() {
	s, k := &d.state, d.m.kind
	if d.h.Deleted || s.loan != nil {
		return
	}
	if !s.asked {
		s.asked = true
		s.watched = k.mutations.due(sampling.Updates.For(d.stateSize()), &k.mutations.updates) ||
			sampling.NewFunctions.FirstOf(&k.mutations.callbacks, s.callback)
	}
	s.lent, s.loan = true, d.db.lend(k, d.m.id, &d.m.live, s.watched)
}

// reclaimFromCallback ends the loan that lendToCallback began, if there is one.
func (d *draft) reclaimFromCallback() {
	if s := &d.state; s.loan != nil {
		s.loan.reclaim(borrower{function: "the callback of an Update", which: s.callback})
		s.loan = nil
	}
}

// lendToView lends the live state to the callback of a View. timed is set if the View is one of
// sampling.TimedViews.
func (db *DB) lendToView(m *machine, timed bool) *loan {
	s := &m.kind.mutations
	compare := sampling.Views.First(&s.views) || s.found.Load() || timed && sampling.Views.For(len(m.encoded.state)).Draw()
	return db.lend(m.kind, m.id, &m.live, compare)
}

// derivedCalls counts the calls of Timer, Labels or Phase for sampling.Derived. They may get a
// state whose size is unknown until it is encoded.
type derivedCalls struct {
	count sampling.Counter
	size  atomic.Int64 // of the state that was compared last
}

// lendToDerive lends *st to the function whose calls are counted in calls.
func (db *DB) lendToDerive(k *kind, id string, st *any, calls *derivedCalls) *loan {
	compare := k.mutations.due(sampling.Derived.For(int(calls.size.Load())), &calls.count)
	l := db.lend(k, id, st, compare)
	if l != nil {
		calls.size.Store(int64(len(l.before)))
	} else if compare { // The state cannot be encoded.
		calls.size.Store(0)
	}
	return l
}

// phaseOfRebuilt calls Kind.Phase on a replayed state.
func (db *DB) phaseOfRebuilt(k *kind, id string, st *any) (phase string, err error) {
	if k.phases {
		db.lendToDerive(k, id, st, &k.mutations.phases).to(borrower{function: "Phase"}, func() { phase, err = k.phaseOf(k.value(*st)) })
	}
	return phase, err
}

// validRebuilt calls Kind.Validate on a replayed state. Every call is compared, because the state
// may be stored next.
func (db *DB) validRebuilt(k *kind, id string, st *any) (err error) {
	if k.validates {
		db.lend(k, id, st, true).to(borrower{function: "Validate"}, func() { err = k.valid(k.value(*st)) })
	}
	return err
}
