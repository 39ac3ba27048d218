package projection

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var leaseNote = notes.Declare[[]byte](notes.Spec{Name: record.NoteLease, What: "the lease of a projection", Encoding: notes.Raw, IfCorrupt: notes.Fail})

// handoverWait is the timeout for releasing a projection's lease, and the longest that Close waits
// for the release.
const handoverWait = 2 * time.Second

// A Leader makes sure that only one process at a time runs a projection, and saves its position.
// Its methods are called from one goroutine, but the Registry may save a deferred position.
type Leader struct {
	registry *Registry
	name     string
	lease    *Lease // nil without Env.Shared

	// saving is a lock that guards the following fields. It is held during a save.
	saving   chan struct{}
	saved    []byte        // the position as savePosition last stored it under the current lease
	deferred atomic.Uint64 // the position that SaveLater has left unsaved, or 0; read without the lock

	sawRemoval atomic.Bool // see Registry.BeforeRemoval

	reached atomic.Uint64            // see Reached
	kinds   atomic.Pointer[[]string] // see Reads; nil unless this process runs the projection
	page    atomic.Pointer[PageRead] // see SetPage

	purging atomic.Int32               // the calls of AwaitRead from its handler
	awaited atomic.Pointer[standstill] // see stuckAt
}

// Leader returns a Leader for the named projection.
func (r *Registry) Leader(name string) *Leader {
	l := &Leader{registry: r, name: name, saving: make(chan struct{}, 1)}
	if note, store := leaseNote.Of(name), r.env.Notes; r.env.Shared {
		l.lease = newLease(leaseCell{
			Read: func(ctx context.Context) ([]byte, error) { return note.Read(ctx, store) },
			Swap: func(ctx context.Context, old, value []byte) (bool, error) { return note.Swap(ctx, store, old, value) },
		})
	}
	return l
}

// Lead is [Source.Lead]. It calls waiting whenever it sees that another process holds the lease.
func (l *Leader) Lead(ctx context.Context, waiting func(), fn func(context.Context) error) error {
	ctx, cancel := l.registry.env.Tasks.Bind(context.WithValue(ctx, handlerKey{}, l))
	defer cancel(nil)
	defer l.forgetPosition()
	defer l.kinds.Store(nil)
	defer l.SetPage(nil)
	if l.lease == nil {
		return fn(ctx)
	}
	released := make(chan struct{})
	defer close(released)
	if !l.delayClose(released) {
		return engine.ErrClosed
	}
	var renewing sync.WaitGroup
	// Renewal outlives ctx: a handler that is slow to stop must not overlap with its successor.
	held, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		stop()
		renewing.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handoverWait)
		defer cancel()
		l.lease.Release(ctx)
	}()
	err := l.lease.Acquire(ctx, func() {
		waiting()
		l.Report(func(s *Status) { s.Standby, s.Error, s.BusySince = true, "", time.Time{} })
	})
	l.Report(func(s *Status) { s.Standby = false })
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	renewing.Go(func() { l.lease.Keep(held, func() { cancel(ErrLeaseLost) }) })
	return fn(ctx)
}

// delayClose makes the shutdown keep the engine open until released is closed, but for no longer
// than handoverWait. It reports false if the shutdown has already begun.
func (l *Leader) delayClose(released <-chan struct{}) bool {
	tasks := l.registry.env.Tasks
	return !tasks.Stopping() && tasks.Go("await the release of a projection's lease", func(ctx context.Context) {
		select {
		case <-released:
		case <-ctx.Done():
			select {
			case <-released:
			case <-time.After(handoverWait):
			}
		}
	})
}

// Leading is [Source.Leading].
func (l *Leader) Leading() bool { return l.lease == nil || l.lease.Valid() }

// Shared is [Source.Shared].
func (l *Leader) Shared() bool { return l.lease != nil }

// Report is [Source.Report].
func (l *Leader) Report(change func(*Status)) { l.registry.Report(l.name, change) }
