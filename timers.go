package savepoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/parallel"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/timers"
)

// RunTimers fires the timers of the kind's machines until ctx ends, and returns its cause: when the time has come that [Kind.Timer] returns for a
// state, its event is appended, with OriginTimeout. Without it no timer fires. Call it in a goroutine of its own, and not before players who
// come back after a restart have had the time to make their move: what came due meanwhile fires at once.
//
// A timer is not stored. It follows from the state: so it is there again after a crash, and after a Recover, a Fork, a RevertTo or a migration it is that of the
// new state. Each event is appended once, whenever the process is killed, because Timer is asked again while the machine is
// locked. A timer may be some milliseconds late, and never early by [Options.Now]. If that clock jumps ahead by more than a minute, as that of a computer which has slept, nothing fires for a minute.
//
// A machine that cannot be read, for example because its key is missing, stops no other timer.
// It is tried again as a refused event is.
//
// An event that is refused is tried again after a minute, then after growing pauses of up to an hour, and once the next write to its machine has made the timer due again. The log and
// [Hooks].Refused have the reason. While the store is away or full all timers wait for it.
//
// At its start RunTimers reads the machines that are in no phase of [Kind.Final], beside the cache. With [Options.Shared] each process may run the timers, and it reads what the others write: one or two of
// them are enough. Under SnapshotOnly it does that once a minute.
//
// The error matches ErrUnsupported if the kind has no Timer, ErrBusy if its timers are run
// already, ErrReadOnly, ErrStopped once nothing can be written any more, also because another process has taken over the store, and ErrClosed once the database is closed.
func (s *Store[S]) RunTimers(ctx context.Context) error { return s.db.runTimers(ctx, s.kind, nil) }

const (
	timersAtOnce = 64          // machines that are looked at at once
	timersPause  = time.Second // at most, because the clock may jump; and after the store did not answer
	timersPage   = 1024        // machines that are read at a time at the start
	timersAgain  = time.Minute // after which all are read again where nobody tells what other processes write
	dueTogether  = 64          // events of one machine that may be due at the same moment
)

// timerRun is one RunTimers.
type timerRun struct {
	db    *DB
	kind  *kind
	queue *timers.Queue
	jumps timers.Jumps
	lines timers.Lines
	away  atomic.Int64 // until when the store is left alone, in nanoseconds since began
	began time.Time

	expire func(ctx context.Context, id string) error
}

// runTimers runs the timers of a kind. expire is nil unless the kind belongs to package keep, whose
// timers call it instead of appending an event.
func (db *DB) runTimers(ctx context.Context, k *kind, expire func(context.Context, string) error) error {
	if err := db.callbacks.Check(); err != nil { // it would keep the callback's machine for ever
		return outwardf("run timers: %w", err)
	}
	if err := db.canFire(); err != nil {
		return outward(err)
	}
	if k.timer == nil {
		return outwardf("%w: kind %q has no Timer", ErrUnsupported, k.name)
	}
	if k.patched != nil && expire == nil {
		return outwardf("%w: kind %q belongs to package keep: call RunTimers of its keep.Store", ErrUnsupported, k.name)
	}
	if !k.timers.Start() {
		return outwardf("%w: the timers of kind %q are run already", ErrBusy, k.name)
	}
	defer k.timers.Stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(db.background, func() { cancel(ErrClosed) })()
	r := &timerRun{db: db, kind: k, queue: &k.timers, began: time.Now(), expire: expire}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(nil)
	running.Go(func() {
		if err := r.read(ctx); err != nil {
			cancel(err)
		}
	})
	slots := make(chan struct{}, timersAtOnce)
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := db.canFire(); err != nil {
			return outward(err)
		}
		l, pause := r.next()
		if pause == 0 {
			running.Go(func() {
				defer func() { <-slots }()
				r.fire(ctx, l)
			})
			continue
		}
		<-slots
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.queue.Wake():
		case <-time.After(pause):
		}
	}
}

// canFire returns the reason why no timer can fire any more, or nil.
func (db *DB) canFire() error {
	if db.closed.Load() {
		return ErrClosed
	}
	return db.writable()
}

// next returns the next machine to look at, or how long to wait before it is called again.
func (r *timerRun) next() (l timers.Look, pause time.Duration) {
	now := r.db.opt.Now()
	if r.db.opt.wallClock && r.jumps.Held(now) {
		return l, timersPause
	}
	if rest := time.Duration(r.away.Load()) - time.Since(r.began); rest > 0 {
		return l, rest
	}
	l, due := r.queue.Next(now)
	if due {
		return l, 0
	}
	return l, max(r.queue.Pause(now, timersPause), time.Microsecond)
}

// read notes when the timers of all machines are due, and with Options.Shared goes on with what other processes write.
func (r *timerRun) read(ctx context.Context) error {
	db, k := r.db, r.kind
	feed, feeds := contract.As[engine.Feeder](db.eng)
	var from uint64
	if feeds = feeds && db.opt.Shared && k.strategy.keepsEvents(); feeds {
		if err := r.patiently(ctx, func() error {
			h, err := feed.History(ctx)
			from = h.Last
			return err
		}); err != nil {
			return err
		}
	}
	for _, m := range db.cache.machines() { // their newest writes may not be durable yet
		if m.kind == k {
			r.queue.Set(m.id, time.Time{}, 0)
		}
	}
	for {
		if err := r.readAll(ctx); err != nil || !db.opt.Shared {
			return err
		}
		if feeds {
			return r.follow(ctx, feed, from)
		}
		if err := wait(ctx, timersAgain); err != nil {
			return err
		}
	}
}

// readAll notes when the timers of all stored machines are due.
func (r *timerRun) readAll(ctx context.Context) error {
	for after, more := "", true; more; {
		var ids []string
		if err := r.patiently(ctx, func() error {
			ids, more = ids[:0], false
			next := after
			for h, err := range r.db.List(ctx, r.kind.name, ListOptions{After: after, Limit: timersPage}) {
				if err != nil && h.ID == "" { // An error with an ID is about that machine only.
					return err
				}
				if next, more = h.ID, true; err != nil || h.Upcast || !r.kind.final[h.Phase] { // a migration may rename phases
					ids = append(ids, h.ID)
				}
			}
			after = next
			return nil
		}); err != nil {
			return err
		}
		if err := r.look(ctx, ids); err != nil {
			return err
		}
	}
	return nil
}

// look notes when the timers of stored machines are due. It rebuilds their states beside the cache, so that players keep theirs there.
func (r *timerRun) look(ctx context.Context, ids []string) error {
	db, k := r.db, r.kind
	workers := max(1, runtime.GOMAXPROCS(0)/2) // players need some, too
	if db.owner != nil || db.opt.Shared {
		workers = timersAtOnce // which wait for a network most of the time
	}
	return parallel.Do(ctx, workers, len(ids), func(i int) (struct{}, error) {
		return struct{}{}, r.patiently(ctx, func() error {
			if !db.opt.Shared && k.machines.find(ids[i]) != nil {
				return errNotLive
			}
			return r.lookAt(ctx, ids[i])
		})
	}, func(i int, _ struct{}, err error) error {
		if err != nil {
			r.queue.Set(ids[i], time.Time{}, 0) // fire finds out, and has somebody to tell
		}
		return context.Cause(ctx)
	})
}

func (r *timerRun) lookAt(ctx context.Context, id string) error {
	db, k := r.db, r.kind
	s, _, _, err := db.rebuild(ctx, k, id, engine.All, 0)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	h := publicHead(k, id, s.seq, &s.head)
	db.renamePhase(k, &h, &s.st)
	due, _, err := db.timerOf(k, &s.st, h)
	if err == nil && !due.IsZero() {
		r.queue.Set(id, due, stateID(&s.head))
	}
	return err
}

// follow looks at the machines that other processes write to. Once a second is enough for one that gets many writes.
func (r *timerRun) follow(ctx context.Context, feed engine.Feeder, from uint64) error {
	db := r.db
	prefix := r.kind.keyOf("")
	for {
		news := db.notifier.subscribe("")
		var ids []string
		err := r.patiently(ctx, func() (err error) {
			from, err = feed.Feed(ctx, from, 0, func(rec engine.Record) error {
				if strings.HasPrefix(rec.Machine, prefix) {
					ids = append(ids, strings.Clone(rec.Machine[len(prefix):]))
				}
				return nil
			})
			return err
		})
		if err == nil {
			slices.Sort(ids)
			err = r.look(ctx, slices.Compact(ids))
		}
		if err == nil {
			err = wait(ctx, timersPause)
		}
		if err == nil {
			select {
			case <-news.signal:
			case <-ctx.Done():
				err = context.Cause(ctx)
			}
		}
		db.notifier.unsubscribe("", news)
		if err != nil {
			return err
		}
	}
}

// patiently calls fn until the store answers.
func (r *timerRun) patiently(ctx context.Context, fn func() error) error {
	for {
		err := fn()
		if !errors.Is(err, ErrUnavailable) {
			return err
		}
		r.complain("the timers wait for the store", "", err)
		if err := wait(ctx, timersPause); err != nil {
			return err
		}
	}
}

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// complain writes to the log, unless that has had enough of it.
func (r *timerRun) complain(what, id string, err error) {
	if pass, dropped := r.lines.Pass(); pass {
		r.db.log.Error(what, "kind", r.kind.name, "id", id, "error", err, "not_logged", dropped)
	}
}

var timerOptions = newWriteOptions([]WriteOption{OriginTimeout})

// firing is one look at a machine whose timer may be due.
type firing struct {
	*timerRun
	timers.Look
	hurry bool // the next event is due at the time of the one that was appended

	overdue time.Time // the deadline for which expire has to be called; zero if there is none

	// An undo may bring back the deadline that expire has just replaced. So the writes to the machine
	// report that they have replaced it.
	deadline time.Time // the first overdue; the machine's lock guards it
	replaced atomic.Bool
}

// fire appends the event of a timer, if it is due by the state that the machine has now. Otherwise it notes when it is.
func (r *timerRun) fire(ctx context.Context, l timers.Look) {
	db, f := r.db, firing{timerRun: r, Look: l}
	err := parallel.ErrEnded // unless the write returns
	defer func() {
		now := db.opt.Now()
		switch {
		case err == nil:
			r.queue.Accepted(l.ID, f.hurry)
		case ctx.Err() != nil || db.canFire() != nil:
		case errors.Is(err, ErrUnavailable), errors.Is(err, ErrDiskFull), errors.Is(err, ErrInDoubt):
			r.away.Store(int64(time.Since(r.began) + timersPause))
			r.queue.Set(l.ID, now, 0)
			r.complain("the timers wait for the store", l.ID, err)
		case errors.Is(err, ErrAborted), errors.Is(err, ErrBusy), errors.Is(err, ErrConflict):
			r.queue.Set(l.ID, now.Add(timersPause), 0)
		default:
			r.queue.Refused(l.ID, now)
			r.complain("the event of a timer is refused", l.ID, err)
		}
	}()
	if f.expire != nil {
		r.kind.expiring.Store(&f, nil)
		defer r.kind.expiring.Delete(&f)
	}
	failed := f.write(ctx)
	if failed == nil && !f.overdue.IsZero() {
		failed = f.callExpire(ctx)
	}
	err = failed
}

// write runs append as a write to the machine.
func (f *firing) write(ctx context.Context) error {
	_, err := waitForWrite(ctx, func() *Ack {
		return f.db.write(ctx, request{f.kind.at(f.ID), opUpdate, timerOptions}, f.append)
	})
	return err
}

// callExpire lets the application handle a deadline, and checks that it has saved a different one.
// The machine is not locked during the call, which takes the game's own lock first.
func (f *firing) callExpire(ctx context.Context) (err error) {
	defer guard("the function of RunTimers", &err)
	deadline := f.overdue
	if calls, tooMany := f.queue.Hurries(f.ID); tooMany {
		return fmt.Errorf("each of the last %d calls left a deadline that had already passed: set a later deadline, or none", calls)
	}
	if err := f.expire(ctx, f.ID); err != nil {
		return err
	}
	if err := f.write(ctx); err != nil || f.overdue.IsZero() {
		return err
	}
	if f.overdue.Equal(deadline) && !f.replaced.Load() {
		return fmt.Errorf("the deadline %s is still stored after the function of RunTimers has returned: it must save the game with a later deadline, or none", deadline)
	}
	f.hurry = true
	f.queue.Set(f.ID, f.overdue, 0)
	return nil
}

// append appends the event to a machine whose timer is due, and those that are due at the same moment. If there is no end of them it refuses all.
func (f *firing) append(d *draft) error {
	f.hurry, f.overdue = false, time.Time{}
	d.state.lent = true
	moment := int64(math.MinInt64)
	for n := 0; ; n++ {
		at, ev, err := timerOfDraft(d)
		if err != nil || at.IsZero() {
			return err
		}
		due := timers.Micros(at)
		switch {
		case n == 0 && due > d.now:
			if f.State != 0 && f.State == stateID(&d.h) && f.At != due {
				f.complain("Timer returns another time for the same state: it may depend on nothing else, such as a clock, or it never fires", f.ID,
					fmt.Errorf("it was %s, and is %s", stored(f.At), at))
			}
			f.queue.Set(f.ID, at, stateID(&d.h))
			return nil
		case f.expire != nil:
			if f.overdue = at; f.deadline.IsZero() {
				f.deadline = at
			}
			return nil
		case n > 0 && due > moment:
			f.hurry = due-d.now < 1000 && d.now-due < 1000
			return nil
		case n == dueTogether:
			return fmt.Errorf("after %d events Timer still returns %s: Apply has to change what it returns", n, at)
		case ev == nil:
			return fmt.Errorf("%w: Timer returns the time %s and no event", ErrBadEvent, at)
		}
		if events, tooMany := f.queue.Hurries(f.ID); tooMany {
			return fmt.Errorf("each of the last %d events was due at once: Timer has to return a later time, such as s.Updated.Add(30 * time.Second)", events)
		}
		moment = max(moment, due)
		if err := d.append(ev); err != nil {
			return err
		}
	}
}

// timerOf returns when the timer of a state is due, the zero time if it has none, and its event. h is the head that belongs to the state.
func (db *DB) timerOf(k *kind, st *any, h Head) (due time.Time, ev any, err error) {
	if h.Seq == 0 || h.Deleted || k.final[h.Phase] {
		return due, nil, nil
	}
	k.setHead(*st, &h)
	err = db.readOnly(k, h.ID, st, "Timer", func(st any) (err error) {
		due, ev, err = k.timer(st)
		return err
	})
	k.setHead(*st, &h) // a View shows it next, and Timer may have changed that, too
	return due, ev, err
}

func timerOfDraft(d *draft) (due time.Time, ev any, err error) {
	return d.db.timerOf(d.m.kind, &d.m.live, d.head())
}

// askTimer finds out when the timer of the state that a draft leads to is due, for noteTimer.
func askTimer(d *draft) {
	k := d.m.kind
	if k.timer == nil || !k.timers.Running() || d.seq == d.m.seq {
		return
	}
	d.timer.known = true
	if d.m.live == nil {
		return
	}
	due, _, err := timerOfDraft(d)
	if err == nil { // otherwise fire asks again, and has somebody to tell
		d.timer = draftTimer{known: !due.IsZero(), at: due, state: stateID(&d.h)}
	}
	if err == nil && k.patched != nil {
		for key := range k.expiring.Range {
			if f := key.(*firing); f.ID == d.m.id && !f.deadline.IsZero() && !f.deadline.Equal(due) {
				f.replaced.Store(true)
			}
		}
	}
}

// draftTimer is when the machine of a draft is to be looked at, if known is set.
type draftTimer struct {
	known bool
	at    time.Time
	state uint64 // see stateID
}

// stateID identifies the state at a head. Its seq would not: a purge or a redaction leads to another
// state at the same seq.
func stateID(h *record.Head) uint64 { return binary.BigEndian.Uint64(h.Digest[:]) }

// noteTimer notes what askTimer has found out, once the draft counts.
func noteTimer(d *draft) {
	if d.timer.known {
		d.m.kind.timers.Set(d.m.id, d.timer.at, d.timer.state)
	}
}

var errNotLive = errors.New("the state is not in memory")
