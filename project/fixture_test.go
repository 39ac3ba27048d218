package project_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/project"
)

var quiet = slog.New(slog.DiscardHandler)

// bubble runs a subtest on the fake clock of synctest.
func bubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// pass lets time pass in a bubble, and then waits until all goroutines are idle.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// openWith opens a database without background work and without kinds.
func openWith(t *testing.T, path string, o savepoint.Options) *savepoint.DB {
	o.Logger, o.RetainEvery, o.NoVerify, o.ScrubEvery = quiet, -1, true, -1
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// openOn opens a database on a store that outlives it.
func openOn(t *testing.T, store *memory.Engine, o savepoint.Options) *savepoint.DB {
	o.Engine = store.Share()
	return openWith(t, "scores", o)
}

func scoreKind() savepoint.Kind[Score] {
	return savepoint.Kind[Score]{Name: "score", Events: savepoint.Events[Score]{"scored": Scored{}}, Unrecorded: true}
}

// add appends one event for each number, and returns the position of the last one.
func add(t *testing.T, s *savepoint.Store[Score], id string, numbers ...int) (pos uint64) {
	for _, n := range numbers {
		pos = must(s.Append(t.Context(), id, Scored{n})).Pos
	}
	return pos
}

type handler = func(context.Context, []savepoint.AnyRecord) error

type setAside struct {
	savepoint.AnyRecord
	err error
}

// probe is a running projection named "p" that remembers what it receives.
type probe struct {
	cancel func()
	done   chan struct{}

	mu      sync.Mutex
	records []savepoint.AnyRecord // from successful calls
	aside   []setAside
	err     error
}

// launch starts a probe. before, if not nil, is called first with each batch and may fail it.
func launch(t *testing.T, db *savepoint.DB, o project.Options, before handler) *probe {
	ctx, cancel := context.WithCancel(t.Context())
	p := &probe{cancel: cancel, done: make(chan struct{})}
	if o.Logger == nil {
		o.Logger = quiet
	}
	if decide := o.Aside; decide != nil {
		o.Aside = func(r savepoint.AnyRecord, why error) error {
			err := decide(r, why)
			p.mu.Lock()
			defer p.mu.Unlock()
			if err == nil {
				p.aside = append(p.aside, setAside{r, why})
			}
			return err
		}
	}
	go func() {
		defer close(p.done)
		err := project.Run(ctx, db, "p", func(ctx context.Context, records []savepoint.AnyRecord) error {
			received := slices.Clone(records)
			if before != nil {
				if err := before(ctx, records); err != nil {
					return err
				}
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.records = append(p.records, received...)
			return nil
		}, &o)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.err = err
	}()
	t.Cleanup(p.stop)
	return p
}

// accepting makes a probe accept everything that goes to Aside.
var accepting = project.Options{Aside: func(savepoint.AnyRecord, error) error { return nil }}

func (p *probe) stop() {
	p.cancel()
	<-p.done
}

func (p *probe) received() []savepoint.AnyRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.records)
}

func (p *probe) points() []int { return points(p.received()) }

func (p *probe) setAside() []setAside {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.aside)
}

// ended returns the result of Run, or nil while it is running.
func (p *probe) ended() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// wait waits for Run to return by itself, and returns its result.
func (p *probe) wait() error {
	<-p.done
	return p.ended()
}

// reach waits in real time until a projection has saved a position.
func reach(t *testing.T, db *savepoint.DB, name string, pos uint64) {
	t.Helper()
	require.Eventually(t, func() bool {
		s, started := db.Stats().Feeds[name]
		return started && s.Pos >= pos
	}, time.Minute, time.Millisecond)
}

// reasons returns the names of the reasons in Health.
func reasons(db *savepoint.DB) (names []string) {
	for _, r := range db.Health().Reasons {
		names = append(names, r.What)
	}
	return names
}

// onCalls returns a fault that runs fn before some calls, to make them fail or block. The argument
// call is "feed", "commit", "read NOTE" or "write NOTE".
func onCalls(fn func(ctx context.Context, call string) error) faulty.Fault {
	return faulty.Fault{Before: func(c faulty.Call) error {
		switch c.Method {
		case "Feed":
			return fn(c.Ctx, "feed")
		case "Commit":
			return fn(c.Ctx, "commit")
		case "Note":
			return fn(c.Ctx, "read "+c.Note)
		case "SetNote", "SwapNote":
			return fn(c.Ctx, "write "+c.Note)
		}
		return nil
	}}
}

// failing returns a fault for flaky that fails one call.
func failing(call string, err error) func(context.Context, string) error {
	return func(_ context.Context, c string) error {
		if c == call {
			return err
		}
		return nil
	}
}
