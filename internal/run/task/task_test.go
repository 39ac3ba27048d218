package task

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
)

// withGroup calls fn on a fake clock, stops the group, and returns what it has logged.
func withGroup(t *testing.T, fn func(t *testing.T, g *Group)) (log string) {
	var out strings.Builder
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup(slog.New(slog.NewTextHandler(&out, nil)))
		fn(t, g)
		g.Stop(BeforeEngine)
		g.Wait(t.Context(), BeforeEngine)
	})
	return out.String()
}

func TestGroup_Start_Schedule(t *testing.T) {
	log := withGroup(t, func(t *testing.T, g *Group) {
		start := time.Now()
		runs := make(chan time.Duration, 10)
		results := []error{fmt.Errorf("dial: %w", engine.ErrUnavailable), errors.New("broken"), nil}
		job := Task{Name: "count", After: time.Second, Every: time.Hour, Failure: "nothing was counted", Run: func(context.Context) error {
			runs <- time.Since(start)
			return results[len(runs)-1]
		}}
		assert.True(t, g.Start(job))
		assert.False(t, g.Start(job), "it is waiting for its first run")
		time.Sleep(2 * time.Hour)
		assert.Len(t, runs, 3)
		assert.Equal(t, time.Second, <-runs)
		assert.Equal(t, time.Second+retryAfter, <-runs)
		assert.Equal(t, time.Second+retryAfter+time.Hour, <-runs)
	})
	assert.Equal(t, 1, strings.Count(log, "\n"), log)
	assert.Contains(t, log, `level=WARN msg="nothing was counted" task=count error=broken`)
}

func TestGroup_Request_Coalesces(t *testing.T) {
	assert.Empty(t, withGroup(t, func(t *testing.T, g *Group) {
		start := time.Now()
		var runs [3]int
		request := func(i int, owner any, name string) {
			g.Request(owner, name, func(context.Context) error {
				runs[i]++
				time.Sleep(time.Second)
				return nil
			})
		}
		for range 5 {
			request(0, "a", "save")
		}
		request(1, "b", "save")
		request(2, "a", "survey")
		g.Wait(t.Context(), BeforeNotes)
		assert.Equal(t, [3]int{2, 1, 1}, runs)
		assert.Equal(t, 2*time.Second, time.Since(start), "only different tasks run concurrently")

		request(0, "a", "save")
		g.Wait(t.Context(), BeforeNotes)
		assert.Equal(t, 3, runs[0], "a task that has ended can be requested again")
	}))
}

func TestGroup_Stop_InStages(t *testing.T) {
	assert.Empty(t, withGroup(t, func(t *testing.T, g *Group) {
		var started, running atomic.Int64
		blocked := func(ctx context.Context) error {
			started.Add(1)
			running.Add(1)
			defer running.Add(-1)
			<-ctx.Done()
			return ctx.Err()
		}
		g.Start(Task{Name: "first", Stage: BeforeWrites, Run: blocked})
		g.Request(nil, "second", blocked)
		g.Request(nil, "second", blocked)
		g.Start(Task{Name: "third", Run: blocked})
		g.Start(Task{Name: "delayed", After: time.Hour, Run: blocked})
		g.Start(Task{Name: "retrying", Run: func(context.Context) error { return engine.ErrUnavailable }})
		call, cancel := g.Bind(t.Context())
		defer cancel(nil)
		synctest.Wait()

		start := time.Now()
		for i, s := range []Stage{BeforeWrites, BeforeNotes, BeforeEngine} {
			assert.NoError(t, call.Err())
			g.Stop(s)
			g.Wait(t.Context(), s)
			synctest.Wait()
			assert.EqualValues(t, 2-i, running.Load())
			assert.False(t, g.Start(Task{Name: "late", Stage: s, Run: blocked}))
		}
		assert.EqualValues(t, 3, started.Load())
		assert.ErrorIs(t, context.Cause(call), engine.ErrClosed)
		assert.Zero(t, time.Since(start))
	}))
}

func TestGroup_Await_OutlivesItsCaller(t *testing.T) {
	withGroup(t, func(t *testing.T, g *Group) {
		broken, start := errors.New("broken"), time.Now()
		hang := func(context.Context) error {
			time.Sleep(time.Minute)
			return broken
		}
		assert.Equal(t, broken, g.Await(t.Context(), "commit", hang))

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorIs(t, g.Await(ctx, "commit", hang), context.DeadlineExceeded)
		g.Stop(BeforeEngine)
		g.Wait(ctx, BeforeEngine)
		assert.Equal(t, time.Minute+time.Second, time.Since(start))
		g.Wait(t.Context(), BeforeEngine)
		assert.Equal(t, 2*time.Minute, time.Since(start))
		assert.ErrorIs(t, g.Await(t.Context(), "commit", hang), engine.ErrClosed)
	})
}

func TestGroup_Rest_SharesTheBudget(t *testing.T) {
	for _, jobs := range []int{1, 7} {
		withGroup(t, func(t *testing.T, g *Group) {
			ctx, cancel := context.WithTimeout(t.Context(), 1000*time.Second)
			defer cancel()
			var all sync.WaitGroup
			work := func(s Share, seconds *atomic.Int64) {
				for err := error(nil); err == nil; seconds.Add(1) {
					began := time.Now()
					time.Sleep(time.Second)
					err = g.Rest(ctx, s, began)
				}
			}
			var idle, steady atomic.Int64
			for range jobs {
				all.Go(func() { work(Idle, &idle) })
				all.Go(func() { work(Steady, &steady) })
			}
			all.Wait()
			assert.InDelta(t, 20, idle.Load(), float64(jobs))
			assert.InDelta(t, 250, steady.Load(), float64(jobs))
		})
	}
}
