package savepoint

import (
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/timers"
)

// resume prepares an earlier state to become the current one, as Kind.Resume describes. It returns
// the encoded state and by how much its timer is postponed, and leaves s unchanged.
func (d *draft) resume(s *rebuiltState) (enc []byte, postponed int64, err error) {
	k := d.m.kind
	if enc, err = k.encode(k.value(s.st)); err == nil {
		enc, err = k.adopt(enc)
	}
	if err != nil || k.timer == nil && k.resume == nil {
		return enc, 0, err
	}
	resumed := &rebuiltState{seq: s.seq, head: s.head}
	if resumed.st, err = k.decode(enc); err != nil {
		return nil, 0, err
	}
	left := d.timeLeft(resumed)
	if k.resume != nil {
		if err = k.resume(k.value(resumed.st), microsBetween(s.head.Active(), d.now)); err == nil {
			enc, err = d.encodeSaved(k.value(resumed.st))
		}
		// Resume decides which deadlines move, but it cannot know about an earlier postponement.
		if err != nil || s.head.Timing.Postponed == 0 {
			return enc, 0, err
		}
	}
	return enc, d.postponement(resumed, left), nil
}

// timeLeft returns the microseconds from the last activity of a state until its timer was due. It
// is not positive if the state had no timer, or one that was due immediately.
func (d *draft) timeLeft(s *rebuiltState) int64 {
	if d.m.kind.timer == nil {
		return 0
	}
	due, err := d.db.timerOfRebuilt(d.m.kind, d.m.id, s)
	if err != nil || due.IsZero() || timers.Micros(due) <= s.head.Active() {
		return 0
	}
	return timers.Micros(due) - s.head.Active()
}

// postponement returns the microseconds to add to the timer of a state that becomes current now, so
// that it has the given time left. It is 0 unless the timer would be overdue.
func (d *draft) postponement(s *rebuiltState, left int64) int64 {
	if left <= 0 {
		return 0
	}
	current := &rebuiltState{seq: s.seq, head: s.head, st: s.st}
	current.head.Updated, current.head.Timing = d.now, record.Timing{}
	due, err := d.db.timerOfRebuilt(d.m.kind, d.m.id, current)
	if err != nil || due.IsZero() || timers.Micros(due) > d.now {
		return 0
	}
	return d.now + left - timers.Micros(due)
}
