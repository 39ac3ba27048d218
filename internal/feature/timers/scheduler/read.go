package scheduler

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// rereadEvery is the interval for rereading all machines if there is no feed of other processes'
// writes.
const rereadEvery = time.Minute

// scheduleAll schedules the timers of all machines. With Env.Shared, it then follows the writes of
// other processes.
func (r *Run) scheduleAll(ctx context.Context) error {
	follows := r.env.Shared && r.env.Feed != nil
	var from uint64
	if follows {
		stop := r.queue.Own.track()
		defer stop()
		if err := r.retryUnavailable(ctx, func() error {
			h, err := r.env.Feed.History(ctx)
			from = h.Last
			return err
		}); err != nil {
			return err
		}
	}
	look := func(ids []string) error { return r.scheduleMachines(ctx, ids) }
	for {
		if err := r.retryUnavailable(ctx, func() error { return r.env.Machines.InPlay(ctx, look) }); err != nil || !r.env.Shared {
			return err
		}
		if follows {
			return r.follow(ctx, from)
		}
		if err := pace.Rest(ctx, rereadEvery); err != nil {
			return err
		}
	}
}

// scheduleMachines schedules the timers of the given machines.
func (r *Run) scheduleMachines(ctx context.Context, ids []string) error {
	workers := max(1, runtime.GOMAXPROCS(0)/2) // Leave some processors for the players.
	if r.env.Remote {
		workers = concurrency // These mostly wait for the network.
	}
	y := r.env.Yielder()
	return parallel.Do(ctx, workers, len(ids), func(i int) (struct{}, error) {
		y.Yield()
		return struct{}{}, r.retryUnavailable(ctx, func() error {
			t, err := r.env.Machines.Look(ctx, ids[i])
			switch {
			case err != nil:
			case t == Timer{}:
				r.queue.Clear(ids[i], 0)
			default:
				r.queue.Set(ids[i], t)
			}
			return err
		})
	}, func(i int, _ struct{}, err error) error {
		if err != nil {
			r.queue.Recheck(ids[i]) // fire reports the error
		}
		return context.Cause(ctx)
	})
}

// follow reads the feed and reschedules the timers of the machines that other processes write to.
// It checks a busy machine at most once a second.
func (r *Run) follow(ctx context.Context, from uint64) error {
	for {
		news := r.env.Notifier.Subscribe("")
		fed := map[string]uint64{}
		err := r.retryUnavailable(ctx, func() (err error) {
			from, err = r.env.Feed.Feed(ctx, from, 0, func(rec engine.Record) error {
				if id, ok := strings.CutPrefix(rec.Machine, r.env.KeyPrefix); ok {
					fed[strings.Clone(id)] = rec.Pos
				}
				return nil
			})
			return err
		})
		if err == nil {
			ids := r.queue.Own.foreign(fed, from)
			slices.Sort(ids)
			err = r.scheduleMachines(ctx, ids)
		}
		if err == nil {
			err = pace.Rest(ctx, longestNap)
		}
		if err == nil {
			select {
			case <-news.Signal:
			case <-ctx.Done():
				err = context.Cause(ctx)
			}
		}
		r.env.Notifier.Unsubscribe("", news)
		if err != nil {
			return err
		}
	}
}
