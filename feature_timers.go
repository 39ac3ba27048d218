package savepoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

// runTimers runs the timers of a kind. For a kind of package keep, a due timer calls expire instead
// of appending an event. For other kinds, expire is nil.
func (db *DB) runTimers(ctx context.Context, k *kind, expire func(context.Context, string) error) error {
	if err := db.callbacks.Check(); err != nil { // It would hold the callback's machine forever.
		return outwardf("run timers: %w", err)
	}
	if err := db.checkCanFire(); err != nil {
		return outward(err)
	}
	if k.timer == nil {
		return outwardf("%w: kind %q has no Timer", ErrUnsupported, k.name)
	}
	if k.patched != nil && expire == nil {
		return outwardf("%w: kind %q belongs to package keep: call RunTimers of its keep.Store", ErrUnsupported, k.name)
	}
	env := timers.Env{
		Kind: k.name, KeyPrefix: k.keyOf(""), Machines: timed{db, k, expire}, Queue: &k.timers, Callback: expire != nil,
		Uptime: db.uptime, Stopped: func() error { return outward(db.checkCanFire()) }, Committing: func() bool { return db.committer.since.Load() != 0 },
		Now: db.opt.Now, WallClock: db.opt.wallClock, Log: db.log,
		Yielder: db.catalog.NewYielder, Remote: db.owner != nil || db.opt.Shared, Shared: db.opt.Shared, Notifier: &db.notifier,
	}
	if k.strategy.keepsEvents() {
		env.Feed, _ = contract.As[engine.Feeder](db.eng)
	}
	ctx, cancel := db.tasks.Bind(ctx)
	defer cancel(nil)
	err := timers.Serve(ctx, env)
	if errors.Is(err, timers.ErrRunning) {
		return outwardf("%w: the timers of kind %q are already running", ErrBusy, k.name)
	}
	return err
}

// checkCanFire returns the reason why timers can no longer fire, or nil.
func (db *DB) checkCanFire() error {
	if db.closed.Load() {
		return ErrClosed
	}
	return db.writable()
}

// timed implements [timers.Machines], which documents the methods.
type timed struct {
	db     *DB
	kind   *kind
	expire func(ctx context.Context, id string) error // see runTimers
}

func (t timed) InMemory() (ids []string) {
	for _, m := range t.db.cache.machines() {
		if m.kind == t.kind {
			ids = append(ids, m.id)
		}
	}
	return ids
}

var timersPage = threshold.New("savepoint.timersPage", 1024, 1) // machines per read on startup

// InPlay omits a finished machine that a new migration puts back in play. The background survey
// schedules its timer later.
func (t timed) InPlay(ctx context.Context, fn func(ids []string) error) error {
	if err := fn(t.kind.catalog.FormerlyInPlay(ctx)); err != nil {
		return err
	}
	var ids []string
	for h, err := range t.kind.heads(ctx, catalog.Filter{InPlay: true, SoFar: true}) {
		if h.ID == "" { // An error with an ID is about that machine only.
			return err
		}
		ids = append(ids, h.ID)
		if len(ids) == timersPage {
			if err := fn(ids); err != nil {
				return err
			}
			ids = ids[:0]
		}
	}
	return fn(ids)
}

func (t timed) Look(ctx context.Context, id string) (none timers.Timer, err error) {
	db := t.db
	k := t.kind
	db.preload(ctx, k, id)
	if !db.opt.Shared && k.machines.find(id) != nil { // Its latest writes may not be durable yet.
		return none, errInMemory
	}
	s, _, _, err := db.rebuild(ctx, k, id, engine.All, 0)
	if errors.Is(err, ErrNotFound) || outdated.Is(err) { // A rollback writes, which causes another Look.
		return none, nil
	}
	if err != nil {
		return none, err
	}
	due, err := db.timerOfRebuilt(k, id, s)
	if err != nil || due.IsZero() {
		return none, err
	}
	return timerAt(due, &s.head), nil
}

var errInMemory = errors.New("the machine is in memory")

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

// timerStats returns Stats.Timers.
func (db *DB) timerStats() map[string]report.TimerStats {
	all := map[string]report.TimerStats{}
	kinds, _ := db.kinds.named(nil)
	for _, k := range kinds {
		if k.timer != nil && !k.untyped() {
			all[k.name] = k.timers.Stats(db.opt.Now(), db.metrics.start)
		}
	}
	return all
}

const (
	// maxImmediate is the maximum number of timer events in a row that are each due immediately.
	maxImmediate = 100_000
	// maxExpires is the same limit for the RunTimers callback of package keep. It is lower because
	// lookAhead cannot try that callback on a copy of the state.
	maxExpires = 1000
	// immediateMicros is the number of microseconds within which a timer counts as due immediately.
	immediateMicros = 1000
)

// timerBatch is the maximum number of timer events in one write. It is also how many events a
// machine's timer may produce in a row before lookAhead checks that the series ends.
var timerBatch = threshold.New("savepoint.timerBatch", 64, 1)

var timerOptions = newWriteOptions([]WriteOption{OriginTimeout})

// A firing holds the state of one attempt to fire a machine's timer. The attempt begins by checking
// whether the timer is really due.
type firing struct {
	timed
	run   *timers.Run
	queue *timers.Queue
	*timers.Check
	events int // appended so far

	overdue time.Time // the deadline for which expire has to be called; zero if there is none

	// deadline is the first overdue deadline that this firing found. It is guarded by the machine's
	// lock. replaced is set as soon as any write stores a different deadline.
	//
	// The RunTimers callback of package keep must store a new deadline. If the old one is still
	// stored afterwards, either the callback did nothing, or an undo has brought that deadline
	// back. replaced tells these two cases apart.
	deadline time.Time
	replaced atomic.Bool
}

// Fire appends the event of a timer if it is due in the machine's current state. Otherwise it
// schedules the next check.
func (t timed) Fire(ctx context.Context, r *timers.Run, c *timers.Check) (events int, err error) {
	if c.Untimed != 0 && t.evictedIn(ctx, c.ID, c.Untimed) {
		t.kind.timers.Allow(c.ID, -1)
		return 0, nil
	}
	f := firing{timed: t, run: r, queue: &t.kind.timers, Check: c}
	if t.expire != nil {
		t.kind.expiring.Store(c.ID, &f)
		defer t.kind.expiring.Delete(c.ID)
	}
	err = f.write(ctx)
	if err == nil && !f.overdue.IsZero() {
		err = f.callExpire(ctx)
	}
	switch {
	case outdated.IsAbout(err, t.kind.name, c.ID): // As in Look, the timer is left to a newer server.
		return 0, nil
	case outdated.Is(err): // The callback needs another machine. Retry without delaying other timers.
		return 0, fmt.Errorf("%w: %v", ErrAborted, err)
	}
	return f.events, err
}

// evictedIn reports whether a machine is not in memory, and is stored in the given state. Fire
// passes a state without a timer, so that the last check of a finished game need not load it again.
// A later write schedules a check of its own.
func (t timed) evictedIn(ctx context.Context, id string, state uint64) bool {
	if t.kind.machines.find(id) != nil {
		return false
	}
	_, h, err := t.db.logOf(t.kind, id).readHead(ctx)
	return err == nil && timerStateOf(&h) == state
}

func (timed) Contended(err error) bool {
	return errors.Is(err, ErrAborted) || errors.Is(err, ErrBusy) || errors.Is(err, ErrConflict)
}

// write locks the machine, calls f.addDueEvents to add the timer's events, and waits until they are
// durable.
func (f *firing) write(ctx context.Context) error {
	onlyLooked := false
	_, err := waitForWrite(ctx, func() *Ack {
		return f.db.write(ctx, request{f.kind.at(f.ID), opUpdate, timerOptions}, func(d *draft) error {
			err := f.addDueEvents(ctx, d)
			onlyLooked = err == nil && f.events == 0
			return err
		})
	})
	if err != nil && onlyLooked { // What failed is an earlier write, whose state the timer has seen.
		return fmt.Errorf("%w: %w", ErrAborted, err)
	}
	return err
}

// callExpire calls the RunTimers callback of package keep for the deadline f.overdue. It then
// checks that the callback has saved the game with a different deadline. The machine is not locked
// during the call, because the callback locks the game's own mutex, which must be taken before the
// machine's lock.
func (f *firing) callExpire(ctx context.Context) (err error) {
	defer guard("the RunTimers callback", &err)
	deadline := f.overdue
	called := f.db.opt.Now()
	allowed := f.queue.Allowed(f.ID, maxExpires)
	if allowed == 0 {
		return fmt.Errorf("each of the last %d calls of the RunTimers callback left a deadline that had already passed: set a later deadline, or none", maxExpires)
	}
	if err := f.expire(ctx, f.ID); err != nil {
		return err
	}
	if err := f.write(ctx); err != nil {
		return err
	}
	f.events = 1
	next := f.overdue
	catchingUp := next.After(deadline) && next.Before(called) // The game is working through missed deadlines.
	switch {
	case next.IsZero(), catchingUp:
		allowed = 0
	case next.Equal(deadline) && !f.replaced.Load():
		return fmt.Errorf("the deadline %s is still stored after the RunTimers callback returned: before the callback returns, it must save the game with a later deadline, or none", deadline)
	}
	f.queue.Allow(f.ID, allowed-1)
	if !f.overdue.IsZero() {
		f.queue.Set(f.ID, f.Timer)
	}
	return nil
}

// addDueEvents adds the event of the machine's timer to the draft if the timer is due. It then
// calls Kind.Timer on the new state, and keeps adding events until the timer's time is later than
// the time of the first event. For package keep it adds no event, and sets f.overdue instead.
func (f *firing) addDueEvents(ctx context.Context, d *draft) error {
	f.events = 0
	f.overdue = time.Time{}
	d.noteLent()
	allowed := f.queue.Allowed(f.ID, timerBatch)
	latestDue := int64(math.MinInt64)
	for {
		at, ev, err := d.timerOf()
		if err != nil {
			return err
		}
		due := timers.Micros(at)
		first := f.events == 0
		switch {
		case at.IsZero():
			f.queue.Allow(f.ID, -1)
			return nil
		case first && due > d.now:
			f.run.NotDue(f.Check, timerAt(at, &d.h), !f.deadline.IsZero())
			if f.run.NeedsProbe() {
				return d.addProbeSnapshot(ctx)
			}
			return nil
		case first:
			if t := timerAt(at, &d.h); t.State != f.State {
				f.queue.Update(f.Check, t)
			}
		case due > latestDue:
			dueImmediately := due > d.now-immediateMicros && due < d.now+immediateMicros
			if !dueImmediately { // The series has ended.
				allowed = -1
			}
			f.queue.Allow(f.ID, allowed)
			return nil
		}
		if f.expire != nil {
			f.overdue = at
			if f.deadline.IsZero() {
				f.deadline = at
			}
			return nil
		}
		if ev == nil {
			return fmt.Errorf("%w: Timer returned the time %s but no event", ErrBadEvent, at)
		}
		latestDue = max(latestDue, due)
		if allowed == 0 {
			horizon := latestDue
			if first || latestDue > d.now-immediateMicros {
				horizon = d.now + immediateMicros - 1
			}
			if allowed, err = d.lookAhead(ctx, horizon); err != nil {
				return err
			}
		}
		if f.events == timerBatch {
			f.queue.Allow(f.ID, allowed)
			return nil
		}
		if err := d.appendTimed(ev); err != nil {
			return err
		}
		f.events++
		allowed--
	}
}

// appendTimed appends the event of a timer, with the actor that Kind.TimerActor returns.
func (d *draft) appendTimed(ev any) error {
	if actorOf := d.m.kind.actor; actorOf != nil {
		actor, err := actorOf(d.value())
		if err != nil {
			return err
		}
		d.setOptions(newWriteOptions([]WriteOption{OriginTimeout, By(actor)}))
		defer d.setOptions(timerOptions)
	}
	return d.append(ev)
}

// addProbeSnapshot adds a snapshot to the draft, which needs space like a move but does not change
// the game. If it replaces a snapshot, it keeps that one's reason and tags.
func (d *draft) addProbeSnapshot(ctx context.Context) error {
	if err := d.migrate(); err != nil {
		return err
	}
	reason := record.SnapshotInterval
	if d.h.Snapshot == d.seq {
		old, err := d.db.logOf(d.m.kind, d.m.id).Snapshot(ctx, d.seq)
		if errors.Is(err, ErrUnavailable) {
			return err
		}
		if old != nil {
			reason = old.Reason
		}
	}
	return d.replaceSnapshot(ctx, reason, nil)
}

// lookAhead detects a timer that would fire endlessly. It repeatedly calls Kind.Timer on a copy of
// the draft's state and applies the event, without advancing the clock. It returns the number of
// events that are due at or before horizon, a time in microseconds, or an error if there are more
// than maxImmediate. An event that fails also ends the count; its error is reported later, when the
// event is really appended.
func (d *draft) lookAhead(ctx context.Context, horizon int64) (events int, err error) {
	k := d.m.kind
	h := d.head()
	enc, err := k.encode(d.value())
	if err != nil {
		return 0, err
	}
	st, err := k.decode(enc)
	if err != nil {
		return 0, err
	}
	meta := Meta{Kind: k.name, ID: h.ID, Time: stored(d.now), Version: k.version, Origin: OriginTimeout}
	for ; events <= maxImmediate; events++ {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		k.setHead(st, &h)
		at, ev, err := k.timer(st)
		hasEvent := err == nil && !at.IsZero() && ev != nil
		if !hasEvent || !k.hasTimer(&h) {
			return max(1, events), nil
		}
		if due := d.db.applyPostponement(k, &st, h, d.h.Timing, at); timers.Micros(due) > horizon {
			return max(1, events), nil
		}
		t, err := k.typeOf(ev)
		if err == nil && k.actor != nil {
			meta.Actor, err = k.actor(k.value(st))
		}
		if err == nil {
			h.Seq++
			h.Updated = meta.Time
			meta.Seq = h.Seq
			meta.Name = t.name
			meta.From = h.Phase
			meta.To = h.Phase
			err = k.applyToCopy(h.ID, t, ev, k.value(st), &meta, new(walkMarks), false)
		}
		if err == nil {
			h.Phase, err = k.phaseOf(k.value(st))
		}
		if err != nil {
			return events + 1, nil
		}
	}
	return 0, fmt.Errorf("the timer would fire endlessly, as it would still be due after %d more events: after its event, Timer must return a later time or the zero time", maxImmediate)
}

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
