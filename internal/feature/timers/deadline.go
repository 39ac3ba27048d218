package timers

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// NextTimer returns the timer of the draft's new state.
func NextTimer(d *core.Draft) (scheduler.Timer, core.TimerOutcome) {
	if d.Machine.Live == nil {
		return scheduler.Timer{}, core.TimerUnknown
	}
	due, _, err := timerOf(d)
	if err != nil { // Fire calls Timer again, and reports the error.
		return scheduler.Timer{}, core.TimerUnknown
	}
	if k := d.Machine.Kind; k.Patched != nil {
		if active, ok := core.Attached[expiring](k).byID.Load(d.Machine.ID); ok {
			if f := active.(*firing); !f.deadline.IsZero() && !f.deadline.Equal(due) {
				f.replaced.Store(true)
			}
		}
	}
	if due.IsZero() {
		return scheduler.Timer{State: timerStateOf(&d.Head)}, core.TimerNone
	}
	t := timerAt(due, &d.Head)
	if d.Options == timerOptions { // A machine that is catching up is overdue, although it is being written.
		t.Since = t.At
	}
	return t, core.TimerSet
}

// TimerOf calls Kind.Timer on a state. It returns when the timer is due, or the zero time if there
// is no timer, and the event to append at that time. h and timing are the machine's head and timing
// at that state.
func TimerOf(db *core.DB, k *core.Kind, st *any, h savepoint.Head, timing record.Timing) (due time.Time, ev any, err error) {
	if !hasTimer(k, &h) {
		return due, nil, nil
	}
	due, ev, err = db.CallTimer(k, st, h)
	return applyPostponement(db, k, st, h, timing, due), ev, err
}

// hasTimer reports whether Kind.Timer applies to a machine.
func hasTimer(k *core.Kind, h *savepoint.Head) bool {
	return h.Seq > 0 && !h.Deleted && !k.Final[h.Phase]
}

// applyPostponement returns when the timer of a state actually fires, given the time that
// Kind.Timer returned. A postponement applies to a deadline that had passed at t.Resumed, even if
// outages have extended it since. It does not apply to a deadline that a later move has set.
func applyPostponement(db *core.DB, k *core.Kind, st *any, h savepoint.Head, t record.Timing, due time.Time) time.Time {
	at := scheduler.Micros(due)
	if due.IsZero() || t.Postponed == 0 {
		return due
	}
	if at > t.Resumed && !extendedByOutages(db, k, st, h, at, t.Resumed) { // A later move has set it.
		return due
	}
	return core.TimeOf(at + t.Postponed)
}

// extendedByOutages reports whether the deadline at, which is after the time resumed, is an earlier
// deadline that outages have extended. The application can extend one in two ways. Timer can add
// Downtime, and then returns the earlier deadline if the outages are hidden from it. Or a write can
// add Downtime to the deadline in the state, as with package keep, but only for outages before that
// write. A newer deadline that passed during an outage looks the same if the machine is written to
// before its timer fires. It then counts as extended, which errs in the player's favor.
func extendedByOutages(db *core.DB, k *core.Kind, st *any, h savepoint.Head, at, resumed int64) bool {
	if at > resumed+db.Uptime.Credit(resumed, never) {
		return false
	}
	written := core.Micros(h.Updated)
	var due time.Time
	asked := scheduler.AsOf(written, func() { due, _, _ = db.CallTimer(k, st, h) })
	mayUseDowntime := asked || k.Patched != nil
	return mayUseDowntime && scheduler.Micros(due) <= resumed+db.Uptime.Credit(resumed, written)
}

func timerOfLoaded(db *core.DB, k *core.Kind, id string, s *core.LoadedState) (time.Time, error) {
	h := core.PublicHead(k, id, s.Seq, &s.Head)
	db.RecomputePhase(k, &h, &s.State)
	due, _, err := TimerOf(db, k, &s.State, h, s.Head.Timing)
	return due, err
}

func timerOf(d *core.Draft) (due time.Time, ev any, err error) {
	return TimerOf(d.DB, d.Machine.Kind, &d.Machine.Live, d.PublicHead(), d.Head.Timing)
}

// timerAt returns the timer queue's entry for a timer that is due at the given time, in the state
// whose head is h.
func timerAt(due time.Time, h *record.Head) scheduler.Timer {
	return scheduler.Timer{
		At:      scheduler.Micros(due),
		Since:   h.Active(),
		Written: h.Active(),
		State:   timerStateOf(h),
	}
}

// timerStateOf returns the Timer.State for the head h. It uses the digest of the records, not the
// seq, because after a purge or a redaction the same seq can have a different state.
func timerStateOf(h *record.Head) uint64 {
	return max(1, binary.BigEndian.Uint64(h.Digest[:])) // The digest is zero after an import without records.
}

// PastDeadline returns the deadline of the timer whose event is record seq, which was written at
// the time fired. Like a pending timer, it is derived from the state: Kind.Timer gets the state
// before the record, and sees only the outages up to that time.
func PastDeadline(ctx context.Context, db *core.DB, at core.Address, seq uint64, fired int64) (none scheduler.Deadline, err error) {
	k := at.Kind
	switch {
	case db.Kinds.StoreOf(k.Name) == nil || k.Untyped():
		return none, errors.New("it requires the Go types of the game")
	case k.Timer == nil || seq <= 1:
		return none, errors.New("the game has no timer before this move")
	}
	s, err := db.ReadState(ctx, k.At(at.ID).After(seq-1).Show())
	if err != nil {
		return none, fmt.Errorf("the state before this move cannot be rebuilt: %w", err)
	}
	var due, without time.Time
	usesOutages := scheduler.AsOf(fired, func() { due, err = timerOfLoaded(db, k, at.ID, s.LoadedState) })
	if err == nil {
		scheduler.AsOf(math.MinInt64, func() { without, err = timerOfLoaded(db, k, at.ID, s.LoadedState) })
	}
	outages, exactSince := db.Uptime.Outages(ctx).Exact()
	d := scheduler.Deadline{Since: s.Head.Active(), Due: scheduler.Micros(due)}
	switch {
	case err != nil:
		return none, err
	case usesOutages && d.Since < exactSince:
		return none, errors.New("it depends on outages that are no longer stored")
	case due.IsZero() || d.Due > fired:
		return none, errors.New("the game's timer has changed since, or did not cause this move")
	}
	if usesOutages && !without.IsZero() {
		d.Added = d.Due - scheduler.Micros(without)
	}
	d.Down = outages.Between(d.Since, d.Due)
	return d, nil
}
