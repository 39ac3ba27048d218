package savepoint

import (
	"context"
	"math"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A resumption is an earlier state that is about to become the current one, with the adjustments
// that keep its deadlines from having expired in the meantime.
type resumption struct {
	enc       []byte
	paused    time.Duration // the argument of Kind.Resume
	postponed int64         // see record.Timing
}

// resume prepares s, an earlier state of the machine id, to become the current state. It lets
// Kind.Resume move the deadlines in the state, and postpones the timer if it would still be
// overdue. It leaves s unchanged.
func (d *draft) resume(ctx context.Context, id string, s *rebuiltState) (r resumption, err error) {
	k := d.m.kind
	if r.enc, err = k.encode(k.value(s.st)); err == nil {
		r.enc, err = k.adopt(r.enc)
	}
	if err != nil || (k.timer == nil && k.resume == nil) {
		return r, err
	}
	resumed := &rebuiltState{seq: s.seq, head: s.head}
	if resumed.st, err = k.decode(r.enc); err != nil {
		return r, err
	}
	since := s.head.Active()
	due := d.dueAsOf(resumed, since)
	if k.resume != nil {
		ended, err := d.supersededAt(ctx, id, s)
		if err != nil {
			return r, err
		}
		if then := d.dueAsOf(resumed, ended); since < ended && ended < then {
			since = ended
			due = then
		}
		r.paused = microsBetween(since, d.now)
		if r.paused > 0 {
			r.paused += d.lostExtension(s, r, since, due)
			if err = k.resume(k.value(resumed.st), r.paused); err == nil {
				r.enc, err = d.encodeAudited(k.value(resumed.st))
			}
		}
		// Resume decides which deadlines move, but it cannot know about an earlier postponement.
		if err != nil || s.head.Timing.Postponed == 0 {
			return r, err
		}
	}
	r.postponed = d.postponement(resumed, since, due)
	return r, nil
}

// lostExtension returns how much to add to r.paused, so that the timer of s has as much time left
// now as it had at the time since, when it was set to fire at due.
//
// This is needed if Kind.Timer takes a timestamp from the state, such as the start of a turn, and
// extends its deadline by the DB.Downtime since that timestamp. If Kind.Resume moves the timestamp
// past an outage, the deadline loses the extension for that outage.
//
// The result is 0 if no amount would help, as for a deadline on a fixed date.
func (d *draft) lostExtension(s *rebuiltState, r resumption, since, due int64) time.Duration {
	k := d.m.kind
	limit := d.db.uptime.Credit(0, never)
	if limit == 0 || due == never || s.head.Timing.Postponed != 0 {
		return 0
	}
	want := d.now + due - since
	for extra := int64(0); ; {
		st, err := k.decode(r.enc)
		if err == nil {
			err = k.resume(k.value(st), r.paused+microsBetween(0, extra))
		}
		if err != nil {
			return 0 // The caller reports it.
		}
		got := d.dueFromNow(&rebuiltState{seq: s.seq, head: s.head, st: st})
		switch {
		case got >= want:
			return microsBetween(got-want, extra) // without what the last step added too much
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
func (d *draft) supersededAt(ctx context.Context, id string, s *rebuiltState) (int64, error) {
	neverStored := s.stored.Number == 0
	laterInLog := s.seq < s.stored.Seq
	laterInMemory := id == d.m.id && s.seq < d.m.seq
	superseded := laterInLog || laterInMemory
	if neverStored || !superseded {
		return d.now, nil
	}
	ended := s.head.Active()
	next := s.seq + 1
	if !d.m.kind.strategy.keepsEvents() || s.seq < s.latest.Base {
		return ended, nil
	}
	_, err := d.db.logOf(d.m.kind, id).Walk(ctx, machinelog.Records(s.seq, s.stored.Seq).DespiteHead(), func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil || e.Seq != next:
			return engine.Stop
		case e.Record.IsActivity():
			ended = e.Record.Time
			return engine.Stop
		case e.Seq == s.stored.Seq:
			ended = d.now
		}
		next++
		return nil
	})
	return ended, wrapEngineError(d.m.kind, id, err)
}

// never is the due time of a state that has no timer.
const never = math.MaxInt64

// dueOf returns when the timer of a state is due.
func (d *draft) dueOf(s *rebuiltState) int64 {
	if d.m.kind.timer == nil {
		return never
	}
	due, err := d.db.timerOfRebuilt(d.m.kind, d.m.id, s)
	if err != nil || due.IsZero() { // RunTimers reports the error.
		return never
	}
	return timers.Micros(due)
}

// dueAsOf is like dueOf, but omits what the outages after t have added to the deadline.
func (d *draft) dueAsOf(s *rebuiltState, t int64) int64 {
	due := d.dueOf(s)
	if due != never && d.db.uptime.Credit(t, never) > 0 {
		timers.AsOf(t, func() { due = d.dueOf(s) })
	}
	return due
}

// dueFromNow is like dueOf, for a state that becomes current now.
func (d *draft) dueFromNow(s *rebuiltState) int64 {
	current := &rebuiltState{seq: s.seq, head: s.head, st: s.st}
	current.head.Updated = d.now
	current.head.Timing = record.Timing{}
	return d.dueOf(current)
}

// postponement returns the microseconds by which to delay the timer of s, a state that becomes
// current now. The delay leaves the timer as much time as it originally had, which is due minus
// since. The result is 0 unless the timer would otherwise be overdue.
func (d *draft) postponement(s *rebuiltState, since, due int64) int64 {
	if due == never || due <= since {
		return 0
	}
	if overdue := d.dueFromNow(s); overdue <= d.now {
		return d.now - overdue + due - since
	}
	return 0
}

// restartPostponement is like postponement, for a maintenance record such as a rebuild or a
// rollback. The record must count as activity (see Head.Updated), so that the timer's clock
// restarts with it. A maintenance record counts only if its postponement is nonzero, so the result
// is at least 1.
func (d *draft) restartPostponement(s *rebuiltState) int64 {
	since := s.head.Active()
	due := d.dueAsOf(s, since)
	return max(1, d.postponement(s, since, due))
}

// addResumed adds a record that replaces the machine's state with the state in r.
func (d *draft) addResumed(env *record.Envelope, r resumption) error {
	if err := d.checkStateSize(r.enc); err != nil {
		return err
	}
	st, err := d.m.kind.decode(r.enc)
	if err != nil {
		return err
	}
	env.Payload = r.enc
	env.Postponed = r.postponed
	return d.addState(env, st, r.enc, false)
}
