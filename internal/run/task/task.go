// Package task starts, paces, retries and stops the background work of a database.
//
// A job describes its work as a [Task], and passes it to the database's [Group]. The group retries
// the task while the database is unreachable, logs any other failure, and cancels the task in its
// [Stage] of the shutdown. Work that would compete with players calls [Group.Rest].
package task

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
)

// A Task is a piece of background work.
type Task struct {
	// Name says what the task does. Together with Owner, which must be comparable, it identifies
	// the task.
	Name  string
	Owner any

	Stage Stage
	After time.Duration // the delay before the first run
	Every time.Duration // the pause between runs; 0 if the task runs once

	// Run does the work, and returns soon after ctx is done. Without a delay it is called even if
	// ctx is done already. While its error matches engine.ErrUnavailable, it is called again every
	// minute.
	Run func(ctx context.Context) error
	// Failure is logged as a warning if Run fails with another error before the shutdown begins.
	// It is a constant, and tells the operator what follows from that.
	Failure string
}

// A Stage is the point of a shutdown at which a task is canceled. The order of the stages is the
// order of the shutdown.
type Stage int

const (
	// BeforeWrites comes before the last snapshots are stored. It is for tasks that lock machines,
	// because a machine that is in use gets no last snapshot.
	BeforeWrites Stage = iota - 2
	// BeforeNotes comes before the bookkeeping for the next start is stored.
	BeforeNotes
	// BeforeEngine, the default, comes last. The engine stays open until these tasks have
	// returned, so they can still store a note, with a context that is not canceled.
	BeforeEngine
)

// retryAfter is the pause after a task has found the database unreachable.
const retryAfter = time.Minute

// A Group runs the tasks of one database. It has no goroutine while there is no work.
type Group struct {
	log    *slog.Logger
	stages [BeforeEngine - BeforeWrites + 1]stage

	mu    sync.Mutex
	again map[identity]bool   // for each running task, whether it must run once more
	spent map[Share]time.Time // until when each share is used up
}

// A stage holds the tasks of one Stage.
type stage struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

type identity struct {
	name  string
	owner any
}

// NewGroup returns a Group that reports failures to log.
func NewGroup(log *slog.Logger) *Group {
	g := &Group{log: log, again: map[identity]bool{}, spent: map[Share]time.Time{}}
	for i := range g.stages {
		g.stages[i].ctx, g.stages[i].cancel = context.WithCancel(context.Background())
	}
	return g
}

func (g *Group) stage(s Stage) *stage { return &g.stages[s-BeforeWrites] }

// Start runs t in the background, unless that task is running or waiting for its next run. It
// reports whether it has started t. It starts no task whose stage has been stopped.
func (g *Group) Start(t Task) bool { return g.start(t, false) }

// Go starts a task of the last stage that has no schedule and reports its own errors. Each call
// starts a task of its own. It reports false if that stage has been stopped.
func (g *Group) Go(name string, run func(context.Context)) bool {
	return g.Start(Task{Name: name, Owner: &run, Run: func(ctx context.Context) error {
		run(ctx)
		return nil
	}})
}

// Request runs a task that stores bookkeeping, which the next start can do without. If the task is
// already running, Request ignores run, and the running function is called once more when it ends,
// however many requests have arrived.
func (g *Group) Request(owner any, name string, run func(context.Context) error) {
	g.start(Task{Name: name, Owner: owner, Stage: BeforeNotes, Run: run,
		Failure: "a background task has failed, so the next start may be slower; no data is lost"}, true)
}

func (g *Group) start(t Task, repeat bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	s, id := g.stage(t.Stage), identity{t.Name, t.Owner}
	if s.ctx.Err() != nil {
		return false
	}
	if again, running := g.again[id]; running {
		g.again[id] = again || repeat
		return false
	}
	g.again[id] = false
	s.running.Go(func() {
		for again := true; again; again = g.repeat(id, s) {
			g.run(s.ctx, &t)
		}
	})
	return true
}

// run follows the schedule of t until that ends or ctx is done.
func (g *Group) run(ctx context.Context, t *Task) {
	for wait := t.After; wait <= 0 || pace.Rest(ctx, wait) == nil; {
		err := t.Run(ctx)
		if errors.Is(err, engine.ErrUnavailable) {
			wait = retryAfter
			continue
		}
		if err != nil && !g.Stopping() {
			g.log.Warn(cmp.Or(t.Failure, "a background task has failed"), "task", t.Name, "error", err)
		}
		if t.Every <= 0 {
			return
		}
		wait = t.Every
	}
}

// repeat reports whether a task that has just ended must run again.
func (g *Group) repeat(id identity, s *stage) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.again[id] && s.ctx.Err() == nil {
		g.again[id] = false
		return true
	}
	delete(g.again, id)
	return false
}

// Await calls run, which may hang in the engine, and returns its result. If ctx is done first,
// Await returns context.Cause(ctx), and run continues as a task of the last stage. After that stage
// has been stopped, the error is engine.ErrClosed.
func (g *Group) Await(ctx context.Context, name string, run func(context.Context) error) error {
	result := make(chan error, 1)
	if !g.Go(name, func(context.Context) { result <- run(ctx) }) {
		return engine.ErrClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Context returns a context that is canceled with the last stage.
func (g *Group) Context() context.Context { return g.stage(BeforeEngine).ctx }

// Bind returns a copy of ctx that is also canceled with the last stage, with the cause
// engine.ErrClosed. It is for long calls on the application's goroutines. The caller must call
// cancel.
func (g *Group) Bind(ctx context.Context) (_ context.Context, cancel context.CancelCauseFunc) {
	ctx, end := context.WithCancelCause(ctx)
	unbind := context.AfterFunc(g.Context(), func() { end(engine.ErrClosed) })
	return ctx, func(cause error) {
		unbind()
		end(cause)
	}
}

// Stopping reports whether Stop has been called.
func (g *Group) Stopping() bool { return g.stage(BeforeWrites).ctx.Err() != nil }

// Stop cancels the tasks of the stages up to last. It does not wait for them.
func (g *Group) Stop(last Stage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for s := BeforeWrites; s <= last; s++ {
		g.stage(s).cancel()
	}
}

// Wait waits until the tasks of the stages up to last have returned, or until ctx is done.
func (g *Group) Wait(ctx context.Context, last Stage) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := BeforeWrites; s <= last; s++ {
			g.stage(s).running.Wait()
		}
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}
