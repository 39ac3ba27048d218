// Package faulty provides an engine that injects faults.
package faulty

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

// Lasting is an engine that outlives its database and records the steps of each Commit.
type Lasting struct {
	engine.Engine
	Steps []engine.Step
	Fail  error // the next Commit returns it

	Events atomic.Int64 // the number of loads that requested records
}

func (k *Lasting) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	if want.Events {
		k.Events.Add(1)
	}
	return k.Engine.Load(ctx, machine, want, fn)
}

func (k *Lasting) Close() error { return nil }

func (k *Lasting) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if err := k.Fail; err != nil {
		k.Fail = nil
		return err
	}
	for _, s := range steps {
		k.Steps = append(k.Steps, engine.Step{Writes: slices.Clone(s.Writes)})
	}
	return k.Engine.Commit(ctx, steps, out)
}

// Engine wraps an engine to inject faults, and checks how the library uses it.
type Engine struct {
	engine.Engine
	Stays bool // Close leaves the wrapped engine open

	Mu      sync.Mutex
	writing bool // a Commit or SetNote is running
	Broken  []string
	Commits int
	Refuse  func(commit, step int, s engine.Step) error       // rejects one step
	Fail    func(commit int) (stored bool, err error)         // fails the entire Commit
	Damage  func(machine string, it *engine.Item) (lost bool) // changes or drops an item that is read
	Head    func(machine string) error                        // corrupts a head that is read
	Loaded  func(machine string, want engine.LoadRange)       // is called after each Load
	Gate    chan struct{}                                     // each Commit waits for it, if it is not nil
	Delay   func()                                            // is called within each Commit
}

// New returns an in-memory engine with no faults set.
func New() *Engine { return &Engine{Engine: memory.New()} }

// begin records the start of a write, and reports it if another one is still running.
func (f *Engine) begin(what string) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if f.writing {
		f.Broken = append(f.Broken, what+" while another write runs")
	}
	f.writing = true
}

func (f *Engine) end() {
	f.Mu.Lock()
	f.writing = false
	f.Mu.Unlock()
}

// Set runs change, which sets the faults, under the lock.
func (f *Engine) Set(change func()) {
	f.Mu.Lock()
	change()
	f.Mu.Unlock()
}

func (f *Engine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	f.begin("Commit")
	defer f.end()
	f.Mu.Lock()
	n, refuse, fail, gate, delay := f.Commits, f.Refuse, f.Fail, f.Gate, f.Delay
	f.Commits++
	f.Mu.Unlock()
	if gate != nil {
		<-gate
	}
	if delay != nil {
		delay()
	}
	stored, err := true, error(nil)
	if fail != nil {
		stored, err = fail(n)
	}
	if !stored {
		return err
	}
	// After rejecting a step, the engine rejects the machine's other steps in the group, because
	// they depend on a state that was not stored.
	refused := map[string]bool{}
	for i := range steps {
		var why error
		if refuse != nil {
			why = refuse(n, i, steps[i])
		}
		for _, w := range steps[i].Writes {
			if refused[w.Machine] && why == nil {
				why = &engine.Conflict{Machine: w.Machine, Want: w.Expect, Have: w.Expect + 1}
			}
		}
		if why == nil {
			if err := f.Engine.Commit(ctx, steps[i:i+1], out[i:i+1]); err != nil {
				return err
			}
			why = out[i].Err
		}
		if why != nil {
			out[i] = engine.Result{Err: why}
			for _, w := range steps[i].Writes {
				refused[w.Machine] = true
			}
		}
	}
	return err
}

func (f *Engine) SetNote(ctx context.Context, name string, value []byte) error {
	f.begin("SetNote")
	defer f.end()
	return f.Engine.SetNote(ctx, name, value)
}

func (f *Engine) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	f.Mu.Lock()
	damage, bad, loaded := f.Damage, f.Head, f.Loaded
	f.Mu.Unlock()
	h, err := f.Engine.Load(ctx, machine, want, func(it engine.Item) error {
		if damage != nil && damage(machine, &it) {
			return nil
		}
		return fn(it)
	})
	if err == nil && bad != nil {
		if why := bad(machine); why != nil {
			h, err = engine.Head{}, &engine.Damage{Machine: machine, Part: "head", Why: why}
		}
	}
	if loaded != nil {
		loaded(machine, want)
	}
	return h, err
}

func (f *Engine) Close() error {
	if f.Stays {
		return nil
	}
	return f.Engine.Close()
}

var ErrDisk = errors.New("the disk failed")

type CommitFunc = func(context.Context, []engine.Step, []engine.Result) error

// Hooked is an engine in memory whose calls a test replaces.
type Hooked struct {
	*memory.Engine
	OnCommit  CommitFunc
	Swap    func(ctx context.Context, name string, old, value []byte) (bool, error)
	OnLoad    func()
	OnHistory func() error
}

func (h *Hooked) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if h.OnCommit != nil {
		return h.OnCommit(ctx, steps, out)
	}
	return h.Engine.Commit(ctx, steps, out)
}

func (h *Hooked) SwapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	if h.Swap != nil {
		return h.Swap(ctx, name, old, value)
	}
	return h.Engine.SwapNote(ctx, name, old, value)
}

func (h *Hooked) Load(ctx context.Context, m string, r engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	if h.OnLoad != nil {
		h.OnLoad()
	}
	return h.Engine.Load(ctx, m, r, fn)
}

func (h *Hooked) History(ctx context.Context) (engine.History, error) {
	if h.OnHistory != nil {
		if err := h.OnHistory(); err != nil {
			return engine.History{}, err
		}
	}
	return h.Engine.History(ctx)
}

// Once replaces the next Commit only.
func (h *Hooked) Once(fn CommitFunc) {
	h.OnCommit = func(ctx context.Context, steps []engine.Step, out []engine.Result) error {
		h.OnCommit = nil
		return fn(ctx, steps, out)
	}
}

// SlowCommits is an engine whose commits take a second.
type SlowCommits struct{ engine.Engine }

func (e *SlowCommits) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	time.Sleep(time.Second)
	return e.Engine.Commit(ctx, steps, out)
}
