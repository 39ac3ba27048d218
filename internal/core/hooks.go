package core

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// maxHookCalls is the maximum number of pending hook calls. It is larger than the number of calls
// that one group commit can cause.
const maxHookCalls = 1 << 16

// hooks calls the application's Hooks. It is nil if the database has none, and all methods do
// nothing on a nil receiver.
type hooks struct {
	all       []config.Hooks
	queue     *async.Queue
	log       *slog.Logger
	machineOf func(key string) (kind, id string, ok bool)
}

func NewHooks(o *config.Options, log *slog.Logger, machineOf func(string) (string, string, bool)) *hooks {
	if len(o.Hooks) == 0 {
		return nil
	}
	queue := async.NewQueue(maxHookCalls, func(dropped, failed int64) {
		if dropped > 0 {
			log.Warn("hook calls were dropped because the hooks are too slow: stored data is not affected; make the functions in Options.Hooks return sooner", "dropped", dropped)
		}
	})
	return &hooks{all: slices.Clone(o.Hooks), log: log, machineOf: machineOf, queue: queue}
}

// addWriteReport adds a report.Write for machine m to a.hookArgs. The hook Committed or Refused
// receives that value once the write has finished.
func (x *hooks) addWriteReport(a *Ack, m *Machine, events []engine.Event) {
	if x == nil {
		return
	}
	if a.hookArgs == nil {
		a.hookArgs = new([]report.Write)
	}
	*a.hookArgs = append(*a.hookArgs, report.Write{Kind: m.Kind.Name, ID: m.ID, Op: a.op.String(), Seq: m.Seq, Events: eventsOf(events)})
}

func eventsOf(events []engine.Event) []report.Event {
	out := make([]report.Event, len(events))
	for i := range events {
		t := &events[i].Terms
		out[i] = report.Event{Name: t.Name, From: t.From, To: t.To}
	}
	return out
}

// withFirst returns the events of a write, preceded by the events of the migration that is stored
// before it.
func withFirst(migration *engine.Write, events []engine.Event) []engine.Event {
	if migration == nil || len(migration.Events) == 0 {
		return events
	}
	return slices.Concat(migration.Events, events)
}

// resolved queues the calls of the Committed or Refused hooks for a write that has finished with
// err.
func (x *hooks) resolved(a *Ack, err error, now time.Time) {
	if x == nil || a.hookArgs == nil {
		return
	}
	if err != nil && a.retriedByLibrary() { // The retry reports the write.
		return
	}
	for _, w := range *a.hookArgs {
		w.Took = now.Sub(a.start)
		w.Ended = now
		if err == nil {
			committedHook.call(x, w)
			continue
		}
		w.Err = savepoint.Outward(err)
		refusedHook.call(x, w)
	}
}

// refused queues the calls of the Refused hooks for a write that was rejected before it was queued.
// m must be locked.
func (x *hooks) refused(m *Machine, o Op, start time.Time, err error) {
	if x != nil {
		now := time.Now()
		refusedHook.call(x, report.Write{Kind: m.Kind.Name, ID: m.ID, Op: o.String(), Seq: m.Seq, Took: now.Sub(start), Ended: now, Err: savepoint.Outward(err)})
	}
}

// stored queues the calls of the Snapshot hooks for the snapshots in a durable step.
func (x *hooks) stored(s *step) {
	if x == nil {
		return
	}
	for _, w := range slices.Concat(s.first, s.writes) {
		kind, id, _ := x.machineOf(w.Machine)
		for i := range w.Snapshots {
			snapshotHook.call(x, report.Snapshot{Kind: kind, ID: id, Seq: w.Snapshots[i].Seq, Bytes: len(w.Snapshots[i].Bytes)})
		}
	}
}

func (x *hooks) Recovered(r *report.Recover) {
	if x != nil && !r.DryRun && r.Status != report.Healthy {
		recoveredHook.call(x, *r)
	}
}

func (x *hooks) quarantined(kind, id string, why error) {
	if x != nil {
		quarantinedHook.call(x, quarantinedArgs{kind, id, why})
	}
}

func (x *hooks) stopped(why error) {
	if x != nil {
		stoppedHook.call(x, why)
	}
}

// AskHook calls a synchronous hook and returns its result. A panic is logged.
func AskHook[T any](log *slog.Logger, name string, hook func() []T) []T {
	defer func() {
		if v := recover(); v != nil {
			log.Error("a hook panicked: stored data is not affected; fix the function in Options.Hooks", "hook", name, "panic", v)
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
func (hook *queuedHook[T]) call(x *hooks, arg T) {
	for i := range x.all {
		fn := hook.of(&x.all[i])
		if fn == nil {
			continue
		}
		arg := copyOfReport(arg)
		x.queue.Add(func() {
			returned := false
			defer func() {
				if !returned {
					v := recover()
					x.log.Error("a hook panicked or exited its goroutine: stored data is not affected; fix the function in Options.Hooks", "hook", hook.name, "panic", v)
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
		r.Violations = slices.Clone(r.Violations)
	}
	return arg
}

func (x *hooks) Flush(ctx context.Context) {
	if x == nil {
		return
	}
	x.queue.Flush(ctx)
	if n := x.queue.Waiting(); n > 0 {
		x.log.Warn("the database was closed with hook calls still pending: the hooks are too slow; stored data is not affected", "waiting", n)
	}
}

// lost returns how many calls were dropped, and how many failed.
func (x *hooks) lost() (dropped, failed int64) {
	if x == nil {
		return 0, 0
	}
	return x.queue.Lost()
}
