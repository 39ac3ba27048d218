package savepoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// timerOf calls Kind.Timer on a state. It returns when the timer is due, or the zero time if there
// is no timer, and the event to append at that time. h and timing are the machine's head and timing
// at that state.
func (db *DB) timerOf(k *kind, st *any, h Head, timing record.Timing) (due time.Time, ev any, err error) {
	if !k.hasTimer(&h) {
		return due, nil, nil
	}
	due, ev, err = db.callTimer(k, st, h)
	return db.applyPostponement(k, st, h, timing, due), ev, err
}

// callTimer returns the results of Kind.Timer for a state with the head h.
func (db *DB) callTimer(k *kind, st *any, h Head) (due time.Time, ev any, err error) {
	k.setHead(*st, &h)
	db.lendToDerive(k, h.ID, st, &k.mutations.timers).to(borrower{function: "Timer"}, func() { due, ev, err = k.timer(*st) })
	k.setHead(*st, &h) // A View shows the head next, and Timer may have changed it.
	return due, ev, err
}

// hasTimer reports whether Kind.Timer applies to a machine.
func (k *kind) hasTimer(h *Head) bool { return h.Seq > 0 && !h.Deleted && !k.final[h.Phase] }

// applyPostponement returns when the timer of a state actually fires, given the time that
// Kind.Timer returned. A postponement applies to a deadline that had passed at t.Resumed, even if
// outages have extended it since. It does not apply to a deadline that a later move has set.
func (db *DB) applyPostponement(k *kind, st *any, h Head, t record.Timing, due time.Time) time.Time {
	at := timers.Micros(due)
	if due.IsZero() || t.Postponed == 0 {
		return due
	}
	if at > t.Resumed && !db.extendedByOutages(k, st, h, at, t.Resumed) { // A later move has set it.
		return due
	}
	return stored(at + t.Postponed)
}

// extendedByOutages reports whether the deadline at, which is after the time resumed, is an earlier
// deadline that outages have extended. The application can extend one in two ways. Timer can add
// Downtime, and then returns the earlier deadline if the outages are hidden from it. Or a write can
// add Downtime to the deadline in the state, as with package keep, but only for outages before that
// write. A newer deadline that passed during an outage looks the same if the machine is written to
// before its timer fires. It then counts as extended, which errs in the player's favor.
func (db *DB) extendedByOutages(k *kind, st *any, h Head, at, resumed int64) bool {
	if at > resumed+db.uptime.Credit(resumed, never) {
		return false
	}
	written := micros(h.Updated)
	var due time.Time
	asked := timers.AsOf(written, func() { due, _, _ = db.callTimer(k, st, h) })
	mayUseDowntime := asked || k.patched != nil
	return mayUseDowntime && timers.Micros(due) <= resumed+db.uptime.Credit(resumed, written)
}

func (db *DB) timerOfRebuilt(k *kind, id string, s *rebuiltState) (time.Time, error) {
	h := publicHead(k, id, s.seq, &s.head)
	db.renamePhase(k, &h, &s.st)
	due, _, err := db.timerOf(k, &s.st, h, s.head.Timing)
	return due, err
}

func (d *draft) timerOf() (due time.Time, ev any, err error) {
	return d.db.timerOf(d.m.kind, &d.m.live, d.head(), d.h.Timing)
}

// timerAt returns the timer queue's entry for a timer that is due at the given time, in the state
// whose head is h.
func timerAt(due time.Time, h *record.Head) timers.Timer {
	return timers.Timer{At: timers.Micros(due), Since: h.Active(), Written: h.Active(), State: timerStateOf(h)}
}

// timerStateOf returns the Timer.State for the head h. It uses the digest of the records, not the
// seq, because after a purge or a redaction the same seq can have a different state.
func timerStateOf(h *record.Head) uint64 {
	return max(1, binary.BigEndian.Uint64(h.Digest[:])) // The digest is zero after an import without records.
}

// nextTimer returns the timer of the draft's new state.
func (d *draft) nextTimer() draftTimer {
	if d.m.live == nil {
		return draftTimer{outcome: timerUnknown}
	}
	due, _, err := d.timerOf()
	if err != nil { // Fire calls Timer again, and reports the error.
		return draftTimer{outcome: timerUnknown}
	}
	if k := d.m.kind; k.patched != nil {
		if active, ok := k.expiring.Load(d.m.id); ok {
			if f := active.(*firing); !f.deadline.IsZero() && !f.deadline.Equal(due) {
				f.replaced.Store(true)
			}
		}
	}
	if due.IsZero() {
		return draftTimer{timers.Timer{State: timerStateOf(&d.h)}, timerNone}
	}
	t := timerAt(due, &d.h)
	if d.opt == timerOptions { // A machine that is catching up is overdue, although it is being written.
		t.Since = t.At
	}
	return draftTimer{t, timerSet}
}

// pastDeadline returns the deadline of the timer whose event is record seq, which was written at
// the time fired. Like a pending timer, it is derived from the state: Kind.Timer gets the state
// before the record, and sees only the outages up to that time.
func (db *DB) pastDeadline(ctx context.Context, at address, seq uint64, fired int64) (none timers.Deadline, err error) {
	k := at.kind
	switch {
	case db.kinds.storeOf(k.name) == nil || k.untyped():
		return none, errors.New("it requires the Go types of the game")
	case k.timer == nil || seq <= 1:
		return none, errors.New("the game has no timer before this move")
	}
	s, _, _, err := db.rebuild(ctx, k, at.id, seq-1, 0)
	if err != nil {
		return none, fmt.Errorf("the state before this move cannot be rebuilt: %w", err)
	}
	var due, without time.Time
	usesOutages := timers.AsOf(fired, func() { due, err = db.timerOfRebuilt(k, at.id, s) })
	if err == nil {
		timers.AsOf(math.MinInt64, func() { without, err = db.timerOfRebuilt(k, at.id, s) })
	}
	outages, exactSince := db.uptime.Outages(ctx).Exact()
	d := timers.Deadline{Since: s.head.Active(), Due: timers.Micros(due)}
	switch {
	case err != nil:
		return none, err
	case usesOutages && d.Since < exactSince:
		return none, errors.New("it depends on outages that are no longer stored")
	case due.IsZero() || d.Due > fired:
		return none, errors.New("the game's timer has changed since, or did not cause this move")
	}
	if usesOutages && !without.IsZero() {
		d.Added = d.Due - timers.Micros(without)
	}
	d.Down = outages.Between(d.Since, d.Due)
	return d, nil
}
