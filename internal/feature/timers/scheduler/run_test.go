package scheduler

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/service/notify"
)

var errContended = errors.New("contended")

// games implements Machines. Each game has one timer. Times are relative to the start of the test.
type games struct {
	began  time.Time
	cached []string
	// fail is called first by InPlay (with an empty id), Look and Fire.
	fail func(method, id string) error

	mu     sync.Mutex
	due    map[string]time.Duration
	fired  map[string]time.Duration
	probes int
}

func (g *games) InMemory() []string { return g.cached }

func (g *games) InPlay(_ context.Context, fn func([]string) error) error {
	if err := g.fail("InPlay", ""); err != nil {
		return err
	}
	g.mu.Lock()
	ids := slices.Sorted(maps.Keys(g.due))
	g.mu.Unlock()
	return fn(slices.DeleteFunc(ids, func(id string) bool { return slices.Contains(g.cached, id) }))
}

func (g *games) timer(id string) Timer {
	if due, ok := g.due[id]; ok {
		return Timer{At: Micros(g.began.Add(due)), State: 1}
	}
	return Timer{}
}

func (g *games) Look(_ context.Context, id string) (Timer, error) {
	if err := g.fail("Look", id); err != nil {
		return Timer{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.timer(id), nil
}

func (g *games) Fire(_ context.Context, r *Run, c *Check) (events int, err error) {
	if err := g.fail("Fire", c.ID); err != nil {
		return 0, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch t := g.timer(c.ID); {
	case t == Timer{}:
	case t.At > Micros(time.Now()):
		r.NotDue(c, t, false)
		if r.NeedsProbe() {
			g.probes++
		}
	default:
		delete(g.due, c.ID)
		g.fired[c.ID], events = time.Since(g.began), 1
	}
	return events, nil
}

func (*games) Contended(err error) bool { return err == errContended }

// failOnce makes the first call of a method for a machine return the result of fn.
func (g *games) failOnce(method, id string, fn func() error) {
	var failed atomic.Bool
	g.fail = func(m, i string) error {
		if m == method && i == id && !failed.Swap(true) {
			return fn()
		}
		return nil
	}
}

type times = map[string]time.Duration

func newGames(t *testing.T, e *memory.Engine, due times) (*games, Env) {
	g := &games{began: time.Now(), due: due, fired: times{}, fail: func(string, string) error { return nil }}
	return g, Env{
		Kind: "cards", KeyPrefix: "cards/", Machines: g, Queue: new(Queue), Uptime: openUptime(t, e),
		Stopped: func() error { return nil }, Committing: func() bool { return false }, Now: time.Now, Log: discard,
		Yielder: func() *pace.Yielder { return pace.NewYielder(new(atomic.Int64)) }, Notifier: new(notify.Notifier),
	}
}

func serveFor(t *testing.T, d time.Duration, env Env) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	return Serve(ctx, env)
}

func TestServe_FiresOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, env := newGames(t, memory.New(), times{"overdue": -time.Hour, "stored": 1500 * time.Millisecond, "cached": 2500 * time.Millisecond, "distant": time.Hour})
		g.cached = []string{"cached"}
		time.AfterFunc(100*time.Millisecond, func() { // a write, while Serve sleeps
			g.mu.Lock()
			defer g.mu.Unlock()
			g.due["written"] = 200 * time.Millisecond
			env.Queue.Set("written", g.timer("written"))
		})
		assert.Equal(t, context.DeadlineExceeded, serveFor(t, time.Minute, env))
		assert.Equal(t, times{"overdue": 0, "written": 200 * time.Millisecond, "stored": 1500 * time.Millisecond, "cached": 2500 * time.Millisecond}, g.fired)
		stats := env.Queue.Stats(time.Now(), g.began)
		assert.False(t, stats.Running)
		assert.EqualValues(t, 4, stats.Fired)
	})
}

func TestServe_Retries(t *testing.T) {
	const due, other = 10 * time.Second, 10*time.Second + time.Millisecond
	rejected := errors.New("rejected")
	for name, c := range map[string]struct {
		method, id string
		fail       func() error
		want       times
	}{
		"an outage delays the list":      {"InPlay", "", func() error { return engine.ErrUnavailable }, times{"a": due, "b": other}},
		"an unreadable game is checked":  {"Look", "a", func() error { return engine.ErrDamaged }, times{"a": due, "b": other}},
		"a full disk delays all games":   {"Fire", "a", func() error { return engine.ErrDiskFull }, times{"a": due + longestNap, "b": due + longestNap}},
		"contention delays one game":     {"Fire", "a", func() error { return errContended }, times{"a": due + longestNap, "b": other}},
		"a rejection waits for a minute": {"Fire", "a", func() error { return rejected }, times{"a": due + firstRetry, "b": other}},
		"so does a call of Goexit":       {"Fire", "a", func() error { runtime.Goexit(); return nil }, times{"a": due + firstRetry, "b": other}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, env := newGames(t, memory.New(), times{"a": due, "b": other})
				g.failOnce(c.method, c.id, c.fail)
				assert.Equal(t, context.DeadlineExceeded, serveFor(t, 2*time.Minute, env))
				assert.Equal(t, c.want, g.fired)
			})
		})
	}
}

func TestServe_ReturnsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, env := newGames(t, memory.New(), times{"a": time.Minute})
		g.failOnce("InPlay", "", func() error { return engine.ErrCorrupt })
		assert.Equal(t, engine.ErrCorrupt, serveFor(t, time.Hour, env))

		env.Stopped = func() error {
			if time.Since(g.began) > 5*time.Second {
				return engine.ErrStopped
			}
			return nil
		}
		time.AfterFunc(time.Second, func() {
			assert.Equal(t, ErrRunning, serveFor(t, time.Hour, env))
			assert.True(t, env.Queue.Running())
		})
		assert.Equal(t, engine.ErrStopped, serveFor(t, time.Hour, env))
		assert.Empty(t, g.fired)
	})
}

func TestServe_LimitsAndAwaitsItsChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, env := newGames(t, memory.New(), times{})
		for i := range 2 * concurrency {
			g.due[fmt.Sprint(i)] = 0
		}
		g.fail = func(method, _ string) error {
			if method == "Fire" {
				time.Sleep(time.Minute)
			}
			return nil
		}
		assert.Equal(t, context.DeadlineExceeded, serveFor(t, time.Second, env))
		assert.Len(t, g.fired, concurrency)
	})
}

func TestServe_FindsTheWritesOfOtherProcesses(t *testing.T) {
	for feeds, want := range map[bool]time.Duration{true: 5 * time.Second, false: rereadEvery} {
		synctest.Test(t, func(t *testing.T) {
			e := memory.New()
			g, env := newGames(t, e, times{})
			env.Shared = true
			if feeds {
				env.Feed = e
			}
			time.AfterFunc(3*time.Second, func() {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.due["a"] = 5 * time.Second
				create(t, e, "cards/a")
				env.Notifier.Committed(creation("cards/a"), false)
			})
			assert.Equal(t, context.DeadlineExceeded, serveFor(t, 2*rereadEvery, env))
			assert.Equal(t, times{"a": want}, g.fired)
		})
	}
}

func TestServe_ProbesOnlyAnOutageThatExtendsTimers(t *testing.T) {
	for name, c := range map[string]struct {
		blocked, used, callback, committing bool
		probes                              int
	}{
		"no outage":       {used: true},
		"Downtime unused": {blocked: true},
		"Downtime used":   {blocked: true, used: true, probes: 10},
		"callback":        {blocked: true, callback: true, probes: 10},
		"running commit":  {blocked: true, used: true, committing: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, env := newGames(t, memory.New(), times{"a": time.Hour})
				env.Callback, env.Committing = c.callback, func() bool { return c.committing }
				if c.used {
					env.Uptime.Downtime(g.began)
				}
				if c.blocked {
					time.AfterFunc(time.Millisecond, env.Uptime.Block)
				}
				assert.Equal(t, context.DeadlineExceeded, serveFor(t, 10*longestNap+time.Millisecond, env))
				assert.Equal(t, c.probes, g.probes)
			})
		})
	}
}
