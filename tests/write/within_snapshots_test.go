package write_test

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
	"github.com/liap-tui/savepoint/view"
)

// The tests in this file are about Within under SnapshotOnly.

const tickDelay = 100 * time.Millisecond

// watchCount keeps shown at the count that a view's watcher has seen last, until ctx is done.
func watchCount(ctx context.Context, s tallies, id string, shown *atomic.Int64) {
	counts := view.New(s, func(st *tally.State, _ string) int { return st.Count })
	go func() {
		for st, err := range counts.Watch(ctx, id, "") {
			if err == nil {
				shown.Store(int64(st.Value))
			}
		}
	}()
	synctest.Wait()
}

// Twenty rooms tick at different moments, 50 times a second for two seconds.
func TestWithinSnapshots_RoomsShareCommits(t *testing.T) {
	for name, c := range map[string]struct {
		policy  savepoint.SnapshotPolicy
		watched bool
		commits int
	}{
		"unwatched":      {commits: 20},
		"watched":        {watched: true, commits: 20},
		"short interval": {policy: savepoint.SnapshotPolicy{Every: tickDelay / 2}, commits: 80},
		"few events":     {policy: savepoint.SnapshotPolicy{Events: 3}, commits: 60},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, tally.Kind("tally", savepoint.SnapshotOnly, c.policy))
				var shown [20]atomic.Int64
				for i := range shown {
					if tally.Add(t, s, fmt.Sprint(i), 1); c.watched {
						watchCount(ctx, s, fmt.Sprint(i), &shown[i])
					}
				}
				before := s.DB().Stats().Groups
				for i := range 100 * len(shown) {
					s.Go(ctx, fmt.Sprint(i%len(shown)), oneTick, savepoint.Within(tickDelay))
					time.Sleep(time.Millisecond)
					synctest.Wait()
				}
				time.Sleep(tickDelay)
				assert.LessOrEqual(t, int(s.DB().Stats().Groups-before), c.commits)
				for i := range shown {
					if c.watched {
						assert.EqualValues(t, 101, shown[i].Load())
					}
				}
			})
		})
	}
}

func TestWithinSnapshots_WatchersSeeOnlyStoredTicks(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		disk := faulty.New()
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Engine: disk}, tally.SnapshotOnly(time.Hour))
		tally.Add(t, s, "a", 1)
		var shown atomic.Int64
		watchCount(ctx, s, "a", &shown)
		resume := suspendCommits(disk)
		s.Go(ctx, "a", oneTick, savepoint.Within(tickDelay))
		time.Sleep(time.Second)
		assert.EqualValues(t, 1, shown.Load())
		resume()
		synctest.Wait()
		assert.EqualValues(t, 2, shown.Load())
	})
}

func TestWithinSnapshots_EachMachineKeepsItsDelay(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, tally.SnapshotOnly(time.Hour))
		s.Go(ctx, "busy", oneTick, savepoint.Within(tickDelay))
		go s.GoUpdate(ctx, "busy", func(*savepoint.Machine[tally.State]) error { time.Sleep(time.Second); return nil })
		usual := s.Go(ctx, "usual", oneTick, savepoint.Within(tickDelay))
		slow := s.Go(ctx, "slow", oneTick, savepoint.Within(time.Minute))
		quick := s.Go(ctx, "quick", oneTick, savepoint.Within(tickDelay-time.Millisecond))
		time.Sleep(tickDelay - time.Millisecond)
		assert.True(t, hasResolved(quick), "it has joined a later save")
		time.Sleep(time.Millisecond)
		assert.True(t, hasResolved(usual), "it waits for a locked machine")
		time.Sleep(time.Second)
		assert.False(t, hasResolved(slow), "it stores more snapshots than its delay needs")
	})
}

// The ticks are still in memory with a high limit of events, and already queued with a low one.
func TestWithinSnapshots_NobodyElseWaits(t *testing.T) {
	ctx, later := context.Background(), savepoint.Within(time.Minute)
	errorOf := func(_ any, err error) error { return err }
	for name, call := range map[string]func(tallies) error{
		"Flush":          func(s tallies) error { return s.DB().Flush(ctx) },
		"Close":          func(s tallies) error { return s.DB().Close() },
		"Load":           func(s tallies) error { return errorOf(s.Load(ctx, "a")) },
		"Append":         func(s tallies) error { return errorOf(s.Append(ctx, "a", oneTick, later)) },
		"a repeated key": func(s tallies) error { return errorOf(s.Append(ctx, "a", oneTick, savepoint.Key("first"))) },
	} {
		for _, events := range []int{2, 100} {
			t.Run(fmt.Sprint(name, "/", events), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					k := tally.Kind("tally", savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Events: events})
					s, start := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k), time.Now()
					s.Go(ctx, "a", oneTick, later, savepoint.Key("first"))
					ack := s.Go(ctx, "a", oneTick, later)
					require.False(t, hasResolved(ack))
					require.NoError(t, call(s))
					assert.True(t, hasResolved(ack))
					assert.Less(t, time.Since(start), time.Second)
				})
			})
		}
	}
}

func TestWithinSnapshots_AStallTakesNoSlotsOrGoroutines(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		disk := faulty.New()
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Engine: disk, Queue: 8}, tally.SnapshotOnly(time.Hour))
		defer suspendCommits(disk)()
		goroutines := runtime.NumGoroutine()
		for range 500 {
			s.Go(ctx, "a", oneTick, savepoint.Within(tickDelay))
			time.Sleep(2 * tickDelay)
		}
		assert.Less(t, runtime.NumGoroutine(), goroutines+250)
		assert.Contains(t, fmt.Sprint(s.DB().Health().Reasons), "option Within")
		assert.False(t, hasResolved(s.Go(ctx, "b", oneTick, savepoint.NoWait())), "the write is refused")
	})
}

// A write that reaches the limit of events is queued together with the earlier ones, and its long
// delay must not become theirs.
func TestWithinSnapshots_EarlierWritesKeepTheirDeadline(t *testing.T) {
	for name, c := range map[string]struct {
		options  []savepoint.WriteOption
		deadline time.Duration
	}{
		"a delay":      {[]savepoint.WriteOption{savepoint.Within(tickDelay)}, tickDelay},
		"the interval": {nil, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				k := tally.Kind("tally", savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Events: 3, Every: time.Second})
				s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, k)
				first := s.Go(ctx, "a", oneTick, c.options...)
				time.Sleep(c.deadline / 2)
				for range 2 {
					s.Go(ctx, "a", oneTick, savepoint.Within(time.Minute))
				}
				time.Sleep(c.deadline / 2)
				assert.True(t, hasResolved(first))
			})
		})
	}
}
