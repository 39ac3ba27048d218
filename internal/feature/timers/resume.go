package timers

import (
	"context"
	"math"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Resumption is an earlier state that is about to become the current one, with the adjustments
// that keep its deadlines from having expired in the meantime.
type Resumption struct {
	Encoded   []byte        // the state, after Kind.Resume
	Paused    time.Duration // the argument of Kind.Resume
	Postponed int64         // see record.Timing
}

// Resume prepares s, an earlier state of the machine id, to become the current state. It lets
// Kind.Resume move the deadlines in the state, and postpones the timer if it would still be
// overdue. It leaves s unchanged.
func Resume(ctx context.Context, d *core.Draft, id string, s *core.LoadedState) (r Resumption, err error) {
	k := d.Machine.Kind
	if r.Encoded, err = k.Encode(k.Value(s.State)); err == nil {
		r.Encoded, err = k.Adopt(r.Encoded)
	}
	if err != nil || (k.Timer == nil && k.Resume == nil) {
		return r, err
	}
	resumed := &core.LoadedState{Seq: s.Seq, Head: s.Head}
	if resumed.State, err = k.Decode(r.Encoded); err != nil {
		return r, err
	}
	since := s.Head.Active()
	due := dueAsOf(d, resumed, since)
	if k.Resume != nil {
		ended, err := supersededAt(ctx, d, id, s)
		if err != nil {
			return r, err
		}
		if then := dueAsOf(d, resumed, ended); since < ended && ended < then {
			since = ended
			due = then
		}
		r.Paused = core.MicrosBetween(since, d.Now)
		if r.Paused > 0 {
			r.Paused += lostExtension(d, s, r, since, due)
			if err = k.Resume(k.Value(resumed.State), r.Paused); err == nil {
				r.Encoded, err = d.DB.EncodeAudited(d.Machine, k.Value(resumed.State))
			}
		}
		// Resume decides which deadlines move, but it cannot know about an earlier postponement.
		if err != nil || s.Head.Timing.Postponed == 0 {
			return r, err
		}
	}
	r.Postponed = postponement(d, resumed, since, due)
	return r, nil
}

// lostExtension returns how much to add to r.Paused, so that the timer of s has as much time left
// now as it had at the time since, when it was set to fire at due.
//
// This is needed if Kind.Timer takes a timestamp from the state, such as the start of a turn, and
// extends its deadline by the DB.Downtime since that timestamp. If Kind.Resume moves the timestamp
// past an outage, the deadline loses the extension for that outage.
//
// The result is 0 if no amount would help, as for a deadline on a fixed date.
func lostExtension(d *core.Draft, s *core.LoadedState, r Resumption, since, due int64) time.Duration {
	k := d.Machine.Kind
	limit := d.DB.Uptime.Credit(0, never)
	if limit == 0 || due == never || s.Head.Timing.Postponed != 0 {
		return 0
	}
	want := d.Now + due - since
	for extra := int64(0); ; {
		st, err := k.Decode(r.Encoded)
		if err == nil {
			err = k.Resume(k.Value(st), r.Paused+core.MicrosBetween(0, extra))
		}
		if err != nil {
			return 0 // The caller reports it.
		}
		got := dueFromNow(d, &core.LoadedState{Seq: s.Seq, Head: s.Head, State: st})
		switch {
		case got >= want:
			return core.MicrosBetween(got-want, extra) // without what the last step added too much
		case extra == limit:
			return 0
		}
		// Moving within an outage gains nothing, so each round at least doubles the amount.
		increase := max(extra, want-got)
		extra = min(limit, extra+increase)
	}
}

// supersededAt returns the time at which s stopped being the machine's current state. That is the
// time of the next record that counts as activity (see Head.Updated), or the draft's time if there
// is no such record. If the log cannot tell, supersededAt returns the time at which s became
// current.
func supersededAt(ctx context.Context, d *core.Draft, id string, s *core.LoadedState) (int64, error) {
	neverStored := s.Stored.Number == 0
	laterInLog := s.Seq < s.Stored.Seq
	laterInMemory := id == d.Machine.ID && s.Seq < d.Machine.Seq
	superseded := laterInLog || laterInMemory
	if neverStored || !superseded {
		return d.Now, nil
	}
	ended := s.Head.Active()
	next := s.Seq + 1
	if !savepoint.KeepsEvents(d.Machine.Kind.Strategy) || s.Seq < s.Latest.Base {
		return ended, nil
	}
	later := machinelog.Records(s.Seq, s.Stored.Seq).DespiteHead()
	_, err := d.DB.LogOf(d.Machine.Kind, id).Walk(ctx, later, func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil || e.Seq != next:
			return engine.Stop
		case e.Record.IsActivity():
			ended = e.Record.Time
			return engine.Stop
		case e.Seq == s.Stored.Seq:
			ended = d.Now
		}
		next++
		return nil
	})
	return ended, core.WrapEngineError(d.Machine.Kind, id, err)
}

// never is the due time of a state that has no timer.
const never = math.MaxInt64

// DueOf returns when the timer of a state is due, in microseconds. It returns math.MaxInt64 if
// there is no timer, or if Kind.Timer fails.
func DueOf(d *core.Draft, s *core.LoadedState) int64 {
	if d.Machine.Kind.Timer == nil {
		return never
	}
	due, err := timerOfLoaded(d.DB, d.Machine.Kind, d.Machine.ID, s)
	if err != nil || due.IsZero() { // RunTimers reports the error.
		return never
	}
	return scheduler.Micros(due)
}

// dueAsOf is like DueOf, but omits what the outages after t have added to the deadline.
func dueAsOf(d *core.Draft, s *core.LoadedState, t int64) int64 {
	due := DueOf(d, s)
	if due != never && d.DB.Uptime.Credit(t, never) > 0 {
		scheduler.AsOf(t, func() { due = DueOf(d, s) })
	}
	return due
}

// dueFromNow is like DueOf, for a state that becomes current now.
func dueFromNow(d *core.Draft, s *core.LoadedState) int64 {
	current := &core.LoadedState{Seq: s.Seq, Head: s.Head, State: s.State}
	current.Head.Updated = d.Now
	current.Head.Timing = record.Timing{}
	return DueOf(d, current)
}

// postponement returns the microseconds by which to delay the timer of s, a state that becomes
// current now. The delay leaves the timer as much time as it originally had, which is due minus
// since. The result is 0 unless the timer would otherwise be overdue.
func postponement(d *core.Draft, s *core.LoadedState, since, due int64) int64 {
	if due == never || due <= since {
		return 0
	}
	if overdue := dueFromNow(d, s); overdue <= d.Now {
		return d.Now - overdue + due - since
	}
	return 0
}

// RestartPostponement is like postponement, for a maintenance record such as a rebuild or a
// rollback. The record must count as activity (see Head.Updated), so that the timer's clock
// restarts with it. A maintenance record counts only if its postponement is nonzero, so the result
// is at least 1.
func RestartPostponement(d *core.Draft, s *core.LoadedState) int64 {
	since := s.Head.Active()
	due := dueAsOf(d, s, since)
	return max(1, postponement(d, s, since, due))
}

// AddResumed adds a record that replaces the machine's state with the state in r.
func AddResumed(d *core.Draft, env *record.Envelope, r Resumption) error {
	if err := d.DB.CheckStateSize(r.Encoded); err != nil {
		return err
	}
	st, err := d.Machine.Kind.Decode(r.Encoded)
	if err != nil {
		return err
	}
	env.Payload = r.Encoded
	env.Postponed = r.Postponed
	return d.AddState(env, st, r.Encoded, false)
}
