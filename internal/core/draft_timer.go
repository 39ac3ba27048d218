package core

import (
	"time"

	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A draftTimer is the timer that a machine will have once a draft is accepted.
type draftTimer struct {
	scheduler.Timer
	outcome TimerOutcome
}

// A TimerOutcome is the result of calling Kind.Timer on a draft's new state; see askTimer.
type TimerOutcome uint8

// The outcomes of a call of Kind.Timer.
const (
	timerUnchanged TimerOutcome = iota // it was not called
	TimerUnknown                       // it failed or could not be called, so the scheduler must check again
	TimerNone                          // the state has no timer
	TimerSet                           // the state has a timer
)

// askTimer calls Kind.Timer on the draft's new state, and saves the result in d.timer for
// noteTimer.
func (d *Draft) askTimer() {
	k := d.Machine.Kind
	if k.Timer == nil || !k.Timers.Running() || d.Seq == d.Machine.Seq {
		return
	}
	d.timer.Timer, d.timer.outcome = d.DB.above.NextTimer(d)
}

// noteTimer passes the result of askTimer to the kind's timer queue. It is called once the draft is
// accepted.
func (d *Draft) noteTimer() {
	switch q := &d.Machine.Kind.Timers; d.timer.outcome {
	case TimerUnknown:
		q.Recheck(d.Machine.ID)
	case TimerNone:
		q.Clear(d.Machine.ID, d.timer.State)
	case TimerSet:
		q.Set(d.Machine.ID, d.timer.Timer)
	}
}

// CallTimer returns the results of Kind.Timer for a state with the head h. If Timer is caught
// modifying the state, *st is replaced by an unmodified copy.
func (db *DB) CallTimer(k *Kind, st *any, h savepoint.Head) (due time.Time, ev any, err error) {
	k.SetHead(*st, &h)
	lent := db.lendToDerive(k, h.ID, st, &k.mutations.timers)
	lent.to(borrower{function: "Timer"}, func() { due, ev, err = k.Timer(*st) })
	k.SetHead(*st, &h) // A View shows the head next, and Timer may have changed it.
	return due, ev, err
}
