package projection

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// After a rollback, only the current process can decode the records of the newer version. This
// file lets the projections read them before the database closes.

const (
	// closeDelay is the time that an application may take between canceling a projection and
	// closing the database. An application that waits for the projection is delayed by this much.
	closeDelay = 500 * time.Millisecond
	// patience is how long a projection may make no progress before it is no longer waited for, and
	// the longest that projections delay Close.
	patience    = 3 * time.Second
	catchUpPoll = time.Millisecond
)

// runners tracks the projections that run in this process.
type runners struct {
	leaders sync.Map // of *Leader keys
	closing atomic.Bool
}

// Attend is [Source.Attend].
func (l *Leader) Attend() (leave func()) {
	l.registry.leaders.Store(l, true)
	return func() { l.registry.leaders.Delete(l) }
}

// Reached records that the projection has processed all records up to pos.
func (l *Leader) Reached(pos uint64) { l.reached.Store(pos) }

// Overtime is [Source.Overtime].
func (l *Leader) Overtime(ctx context.Context, fn func(context.Context)) {
	r := l.registry
	if !r.env.RollingBack() {
		return
	}
	var timer sync.WaitGroup
	defer timer.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeDelay+patience)
	defer cancel()
	timer.Go(func() {
		if pace.Rest(ctx, closeDelay) == nil {
			r.CatchUp(ctx)
		}
		if !r.closing.Load() { // Otherwise Close ends the projection.
			cancel()
		}
	})
	fn(ctx)
}

// Closing keeps canceled projections running until the database closes. The returned context
// limits how long the caller waits for them.
func (r *Registry) Closing(ctx context.Context) (context.Context, context.CancelFunc) {
	r.closing.Store(true)
	return withinHalf(ctx, patience)
}

// withinHalf returns a context that ends after limit, or after half of the time that ctx has left.
func withinHalf(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// running returns how far each projection has read that this process is running.
func (r *Registry) running() map[string]uint64 {
	reached, stats := map[string]uint64{}, r.Stats(0)
	for key := range r.leaders.Range {
		if l := key.(*Leader); !stats[l.name].Standby {
			reached[l.name] = l.reached.Load()
		}
	}
	return reached
}

// CatchUp waits until the running projections have processed all records that are durable now. If
// they make no progress, or if ctx is done, it returns the names of those that are behind.
func (r *Registry) CatchUp(ctx context.Context) []string {
	defer r.SaveDeferred(ctx)
	last, err := r.env.Last(ctx)
	if err != nil {
		return slices.Sorted(maps.Keys(r.running()))
	}
	var before map[string]uint64
	for progressed := time.Now(); ; {
		behind := r.running()
		maps.DeleteFunc(behind, func(_ string, pos uint64) bool { return pos >= last })
		if !maps.Equal(behind, before) {
			before, progressed = behind, time.Now()
		}
		if len(behind) == 0 || time.Since(progressed) > patience || pace.Rest(ctx, catchUpPoll) != nil {
			return slices.Sorted(maps.Keys(behind))
		}
	}
}

// Absent returns the names of the projections that are behind, and are not running in this process.
func (r *Registry) Absent(ctx context.Context) ([]string, error) {
	saved, err := r.positions(ctx)
	if err != nil || len(saved) == 0 {
		return nil, err
	}
	last, err := r.env.Last(ctx)
	running := r.running()
	maps.DeleteFunc(saved, func(name string, pos uint64) bool {
		_, runs := running[name]
		return runs || pos >= last
	})
	return slices.Sorted(maps.Keys(saved)), err
}

type handlerKey struct{}

// InHandler reports whether ctx derives from the context that a projection's handler was given.
func InHandler(ctx context.Context) bool { return ctx.Value(handlerKey{}) != nil }
