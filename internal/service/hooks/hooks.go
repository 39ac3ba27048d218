// Package hooks calls the functions in Options.Hooks. A [Caller] queues the calls, so that a slow
// or panicking hook cannot affect a write. [Ask] calls the hooks that return a result.
package hooks

import (
	"context"
	"log/slog"
	"slices"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/report"
)

// maxHookCalls is the maximum number of pending hook calls. It is larger than the number of calls
// that one group commit can cause.
const maxHookCalls = 1 << 16

// A Caller calls the application's Hooks. It is nil if the database has none, and all methods do
// nothing on a nil receiver.
type Caller struct {
	all   []config.Hooks
	queue *async.Queue
	log   *slog.Logger
}

// New returns a Caller of the given hooks, or nil if there are none.
func New(all []config.Hooks, log *slog.Logger) *Caller {
	if len(all) == 0 {
		return nil
	}
	queue := async.NewQueue(maxHookCalls, func(dropped, failed int64) {
		if dropped > 0 {
			log.Warn("hook calls were dropped because the hooks are too slow: stored data is not affected; make the functions in Options.Hooks return sooner",
				"dropped", dropped)
		}
	})
	return &Caller{all: slices.Clone(all), log: log, queue: queue}
}

// Committed reports a durable write.
func (c *Caller) Committed(w report.Write) {
	if c != nil {
		committedHook.call(c, w)
	}
}

// Refused reports a write that was not stored.
func (c *Caller) Refused(w report.Write) {
	if c != nil {
		refusedHook.call(c, w)
	}
}

// Snapshot reports a durable snapshot.
func (c *Caller) Snapshot(s report.Snapshot) {
	if c != nil {
		snapshotHook.call(c, s)
	}
}

// Recovered reports a recovery, unless it was a dry run or had nothing to do.
func (c *Caller) Recovered(r *report.Recover) {
	if c != nil && !r.DryRun && r.Status != report.Healthy {
		recoveredHook.call(c, *r)
	}
}

// Quarantined reports a machine that cannot be rebuilt.
func (c *Caller) Quarantined(kind, id string, why error) {
	if c != nil {
		quarantinedHook.call(c, quarantinedArgs{kind, id, why})
	}
}

// Stopped reports that the database no longer writes.
func (c *Caller) Stopped(why error) {
	if c != nil {
		stoppedHook.call(c, why)
	}
}

// Flush waits for the queued calls, and warns of those that are left.
func (c *Caller) Flush(ctx context.Context) {
	if c == nil {
		return
	}
	c.queue.Flush(ctx)
	if n := c.queue.Waiting(); n > 0 {
		c.log.Warn("the database was closed with hook calls still pending: the hooks are too slow; stored data is not affected", "waiting", n)
	}
}

// Lost returns how many calls were dropped, and how many failed.
func (c *Caller) Lost() (dropped, failed int64) {
	if c == nil {
		return 0, 0
	}
	return c.queue.Lost()
}

// Ask calls a synchronous hook and returns its result. If the hook panics, Ask logs that and
// returns nil.
func Ask[T any](log *slog.Logger, name string, hook func() []T) []T {
	defer func() {
		if v := recover(); v != nil {
			log.Error("a hook panicked: stored data is not affected; fix the function in Options.Hooks",
				"hook", name, "panic", v)
		}
	}()
	return hook()
}

// A queuedHook describes a field of Hooks whose calls go through the queue. T is its argument.
type queuedHook[T any] struct {
	name      string                      // for the log
	of        func(*config.Hooks) func(T) // returns the field
	droppable bool                        // the hook is frequent, so its calls are dropped if the queue is full
}

var (
	committedHook = queuedHook[report.Write]{name: "Committed", droppable: true,
		of: func(h *config.Hooks) func(report.Write) { return h.Committed }}
	refusedHook = queuedHook[report.Write]{name: "Refused", droppable: true,
		of: func(h *config.Hooks) func(report.Write) { return h.Refused }}
	snapshotHook = queuedHook[report.Snapshot]{name: "Snapshot", droppable: true,
		of: func(h *config.Hooks) func(report.Snapshot) { return h.Snapshot }}
	recoveredHook = queuedHook[report.Recover]{name: "Recovered",
		of: func(h *config.Hooks) func(report.Recover) { return h.Recovered }}
	stoppedHook = queuedHook[error]{name: "Stopped",
		of: func(h *config.Hooks) func(error) { return h.Stopped }}
	quarantinedHook = queuedHook[quarantinedArgs]{name: "Quarantined",
		of: func(h *config.Hooks) func(quarantinedArgs) {
			if h.Quarantined == nil {
				return nil
			}
			return func(a quarantinedArgs) { h.Quarantined(a.kind, a.id, a.why) }
		}}
)

type quarantinedArgs struct {
	kind, id string
	why      error
}

// call queues one call of the hook, with arg, for each element of Options.Hooks that sets it.
func (hook *queuedHook[T]) call(c *Caller, arg T) {
	for i := range c.all {
		fn := hook.of(&c.all[i])
		if fn == nil {
			continue
		}
		arg := copyOfReport(arg)
		c.queue.Add(func() {
			returned := false
			defer func() {
				if !returned {
					v := recover()
					c.log.Error("a hook panicked or exited its goroutine: stored data is not affected; fix the function in Options.Hooks",
						"hook", hook.name, "panic", v)
					panic(v) // the queue counts it
				}
			}()
			fn(arg)
			returned = true
		}, !hook.droppable)
	}
}

// copyOfReport returns a hook's argument with its slices copied, so that the hook shares them
// neither with other hooks nor with the caller of Store.Recover.
func copyOfReport[T any](arg T) T {
	switch r := any(&arg).(type) {
	case *report.Write:
		r.Events = slices.Clone(r.Events)
	case *report.Recover:
		r.Tried = slices.Clone(r.Tried)
		r.Others = slices.Clone(r.Others)
		r.Violations = slices.Clone(r.Violations)
	}
	return arg
}
