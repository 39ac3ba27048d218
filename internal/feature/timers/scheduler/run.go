package scheduler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/service/notify"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

const (
	concurrency = 64          // machines that are examined concurrently
	longestNap  = time.Second // the longest sleep, because the clock may jump; also the retry delay for the database
	// blockedRecheck is the shortest interval between checks of a timer that an outage is extending.
	blockedRecheck = 100 * time.Millisecond
)

// Machines provides the operations that need the states or the locks of a kind's machines.
type Machines interface {
	// InMemory returns the IDs of the cached machines.
	InMemory() []string
	// InPlay calls fn with the IDs of the machines that may have a timer, a page at a time.
	InPlay(ctx context.Context, fn func(ids []string) error) error
	// Look computes the timer of a machine from the database, bypassing the cache, so that it
	// evicts no machine that players are using. The timer is zero if there is none. After an error
	// the machine is passed to Fire.
	Look(ctx context.Context, id string) (Timer, error)
	// Fire locks a machine and fires its timer if that is due. It returns the number of events.
	Fire(ctx context.Context, r *Run, c *Check) (events int, err error)
	// Contended reports whether an error of Fire means only that another write got in the way.
	Contended(err error) bool
}

// Env is what a Run needs from its database.
type Env struct {
	Kind, KeyPrefix string // the kind's name, and the prefix of its machines' keys
	Machines        Machines
	Queue           *Queue
	// Callback means that Fire calls the application without holding the machine's lock, as for
	// package keep. A machine then gets one check at a time.
	Callback bool

	Uptime     *Uptime
	Stopped    func() error // returns why timers can no longer fire, or nil
	Committing func() bool  // reports whether a commit is running
	Now        func() time.Time
	WallClock  bool // Now is the system's clock
	Log        *slog.Logger

	Yielder  func() *pace.Yielder
	Remote   bool             // the database is on the network
	Shared   bool             // other processes write to the kind's machines
	Feed     engine.Engine    // lists their writes; nil if the kind stores no records
	Notifier *notify.Notifier // signals their writes
}

// A Run fires the timers of one kind.
type Run struct {
	env     Env
	queue   *Queue
	jumps   Jumps
	lines   Lines
	retryAt atomic.Int64 // when to try the database again, in nanoseconds since began
	began   time.Time

	busy      time.Time // when the last check was due
	probed    time.Time // when a check was last brought forward to test for the end of an outage
	warnAfter time.Time // when the clock may be reported as set back again
}

// ErrRunning means that the timers of a kind are already running.
var ErrRunning = errors.New("the timers are already running")

// Serve fires timers until ctx is done, and then returns context.Cause(ctx). It returns earlier
// with ErrRunning, with the error of Env.Stopped, or if the machines cannot be listed.
func Serve(ctx context.Context, env Env) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &Run{env: env, queue: env.Queue, began: time.Now(), busy: time.Now()}
	if err := r.retryUnavailable(ctx, func() error { return env.Uptime.begin(ctx) }); err != nil {
		return context.Cause(ctx)
	}
	defer env.Uptime.end()
	if !r.queue.Start(env.Callback) {
		return ErrRunning
	}
	defer r.queue.Stop()
	// The latest writes of the machines in memory may not be durable yet. All of them are queued
	// before the first timer fires, so that they take turns from the start.
	for _, id := range env.Machines.InMemory() {
		r.queue.Recheck(id)
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel(nil)
	running.Go(func() {
		if err := r.scheduleAll(ctx); err != nil {
			cancel(err)
		}
	})
	if env.WallClock && !env.Shared && !pace.InBubble() {
		env.Uptime.startBeating(ctx, &running)
	}
	slots := make(chan struct{}, concurrency)
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := env.Stopped(); err != nil {
			return err
		}
		c, pause := r.next()
		if c != nil {
			running.Go(func() {
				free := sync.OnceFunc(func() { <-slots })
				defer free()
				// A check that waits for a redaction keeps its place among the machine's moves.
				r.fire(callback.OnLongWait(ctx, free), c)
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

// next returns the next machine whose timer may be due. If there is none, it returns nil and how
// long to wait before calling next again.
func (r *Run) next() (c *Check, pause time.Duration) {
	now := r.env.Now()
	if r.env.WallClock && r.jumps.Held(now) {
		return nil, longestNap
	}
	if rest := time.Duration(r.retryAt.Load()) - time.Since(r.began); rest > 0 {
		return nil, rest
	}
	if c := r.queue.Next(now); c != nil {
		r.busy = time.Now()
		return c, 0
	}
	if r.NeedsProbe() && time.Since(r.probed) >= longestNap {
		r.probed = time.Now()
		r.queue.RecheckAny()
	}
	if time.Now().After(r.warnAfter) {
		if ahead := r.queue.Ahead(now); ahead > 0 {
			r.env.Log.Warn("a machine has a write time in the future, so its timer will be late: has the clock been set back?", "kind", r.env.Kind, "ahead", ahead)
			r.warnAfter = time.Now().Add(time.Hour)
		}
	}
	limit := longestNap
	if r.env.WallClock && pace.InBubble() && !r.env.Uptime.outages.Blocked() { // That clock never jumps, and a test may skip weeks.
		limit = max(limit, time.Since(r.busy)/64)
	}
	return nil, max(r.queue.Pause(now, limit), time.Microsecond)
}

// fire checks one machine, and finishes the check according to the result.
func (r *Run) fire(ctx context.Context, c *Check) {
	var events int
	err := parallel.ErrEnded // unless Fire returns
	defer func() {
		now := r.env.Now()
		switch {
		case err == nil:
			r.queue.Accepted(c, events)
		case ctx.Err() != nil || r.env.Stopped() != nil:
			r.queue.Accepted(c, 0)
		case errors.Is(err, engine.ErrUnavailable), errors.Is(err, engine.ErrDiskFull), errors.Is(err, engine.ErrInDoubt), errors.Is(err, engine.ErrNothingStored):
			r.retryAt.Store(int64(time.Since(r.began) + longestNap))
			r.queue.Delayed(c, now, 0)
			r.logFailure("timers are delayed until the database is available", c.ID, err)
		case r.env.Machines.Contended(err):
			r.queue.Delayed(c, now, longestNap)
		default:
			r.queue.Rejected(c, now, err)
			r.logFailure("a timer's event was rejected, so the move that Kind.Timer returned was not made", c.ID, err)
		}
	}()
	events, err = r.env.Machines.Fire(ctx, r, c)
}

// NeedsProbe reports whether a check whose timer is not due should store something, to test if the
// outage in progress has ended. A commit that is running is a test already. A kind with
// Env.Callback may first call Downtime when a deadline passes.
func (r *Run) NeedsProbe() bool {
	u := r.env.Uptime
	if !u.outages.Blocked() {
		return false
	}
	mayUseDowntime := u.used.Load() || r.env.Callback
	return mayUseDowntime && !r.env.Committing()
}

// NotDue schedules the next check after c has found t, a timer that is not due. It logs an error if
// Kind.Timer has returned a different time for the same state before, unless an outage explains it.
// fired means that the timer has already fired during c.
func (r *Run) NotDue(c *Check, t Timer, fired bool) {
	switch outages := &r.env.Uptime.outages; {
	case c.State != t.State || c.At == t.At || fired:
	case outages.Blocked(): // The deadline recedes, and may always be only a moment away.
		t.At = max(t.At, record.Micros(r.env.Now().Add(blockedRecheck)))
	case !outages.BlockedSince(t.Written):
		r.logFailure("Timer returned a different time for the same state, so it may never fire: it must depend only on the state, not on a clock", c.ID,
			fmt.Errorf("the deadline that Timer returns changed from %s to %s", time.UnixMicro(c.At).UTC(), time.UnixMicro(t.At).UTC()))
	}
	r.queue.Allow(c.ID, -1)
	r.queue.Set(c.ID, t)
}

// retryUnavailable retries fn until the database responds.
func (r *Run) retryUnavailable(ctx context.Context, fn func() error) error {
	for {
		err := fn()
		if !errors.Is(err, engine.ErrUnavailable) {
			return err
		}
		r.logFailure("timers are delayed until the database is available", "", err)
		if err := pace.Rest(ctx, longestNap); err != nil {
			return err
		}
	}
}

// logFailure logs an error, subject to a rate limit.
func (r *Run) logFailure(message, id string, err error) {
	if pass, dropped := r.lines.Pass(); pass {
		r.env.Log.Error(message, "kind", r.env.Kind, "id", id, "error", err, "not_logged", dropped)
	}
}
