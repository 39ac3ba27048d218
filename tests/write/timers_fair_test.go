package write_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// countdown has a number of remaining events, which fire at a fixed interval.
type countdown struct {
	Left int
	Next time.Time
	Step time.Duration
}

type (
	wound       countdown
	countedDown struct{}
)

func (e wound) Apply(c *countdown, _ savepoint.Meta) error { *c = countdown(e); return nil }

func (countedDown) Apply(c *countdown, _ savepoint.Meta) error {
	c.Left, c.Next = c.Left-1, c.Next.Add(c.Step)
	return nil
}

func (countedDown) Check(c *countdown, _ savepoint.Meta) error {
	if c.Left < 0 {
		return errors.New("it is jammed")
	}
	return nil
}

// countdowns registers the kind. A countdown without Next counts from its last activity.
func countdowns(t *testing.T, db *savepoint.DB) *savepoint.Store[countdown] {
	s, err := savepoint.Register(db, savepoint.Kind[countdown]{
		Name:       "countdown",
		Events:     savepoint.Events[countdown]{"wound": wound{}, "counted": countedDown{}},
		Unrecorded: true,
		Timer: func(s *savepoint.State[countdown]) (time.Time, savepoint.Event[countdown]) {
			switch c := &s.Value; {
			case c.Left == 0:
				return time.Time{}, nil
			case c.Next.Year() < 1000:
				return s.Updated.Add(c.Step), countedDown{}
			default:
				return c.Next, countedDown{}
			}
		}})
	require.NoError(t, err)
	return s
}

func TestRunTimers_CatchingUpTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := faulty.New()
		f.Inject(faulty.SlowCommits(time.Millisecond))
		db := dbtest.Open(t, "slow", &savepoint.Options{Engine: f, NoVerify: true})
		s := countdowns(t, db)
		const behind = 200 // more than are fired concurrently
		for i := range behind {
			dbtest.AppendAll(t, s, fmt.Sprint("world ", i), wound{Left: 600, Next: time.Now().Add(-10 * time.Minute), Step: time.Second})
		}
		dbtest.AppendAll(t, s, "missed once", wound{Left: 1, Next: time.Now().Add(-time.Second)})
		ctx, stop := context.WithCancel(t.Context())
		var timers sync.WaitGroup
		timers.Go(func() { assert.ErrorIs(t, s.RunTimers(ctx), context.Canceled) })
		time.Sleep(20 * time.Millisecond)
		assert.Zero(t, dbtest.Load(t, s, "missed once").Value.Left)
		due := time.Now().Add(5 * time.Millisecond)
		dbtest.AppendAll(t, s, "live", wound{Left: 1, Next: due})
		time.Sleep(20 * time.Millisecond)
		live := dbtest.Load(t, s, "live")
		assert.Zero(t, live.Value.Left)
		assert.WithinDuration(t, due, live.Updated, 2*time.Millisecond)
		assert.Contains(t, timerReasons(db), "overdue: they are catching up")

		// A Load may wait for a commit, during which the other worlds would get more turns.
		stop()
		timers.Wait()
		var turns []int
		for i := range behind {
			turns = append(turns, 600-dbtest.Load(t, s, fmt.Sprint("world ", i)).Value.Left)
		}
		assert.Greater(t, slices.Min(turns), slices.Max(turns)/2, "each has had its turns")
	})
}

func TestRunTimers_LongSeries(t *testing.T) {
	for name, w := range map[string]func() wound{
		"one deadline":          func() wound { return wound{Next: time.Now().Add(time.Second)} },
		"a deadline long ago":   func() wound { return wound{Next: time.Now().Add(-time.Hour)} },
		"bots without a pause":  func() wound { return wound{} },
		"bots in a microsecond": func() wound { return wound{Step: time.Microsecond} },
		"ticks of 0.1 ms":       func() wound { return wound{Next: time.Now(), Step: 100 * time.Microsecond} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{NoVerify: true})
				s := countdowns(t, db)
				dbtest.StartTimers(t, s)
				total := 0
				for _, events := range []int{64, 65, 129, 1000} {
					w := w()
					w.Left, total = events, total+events
					dbtest.AppendAll(t, s, "g", w)
					time.Sleep(2 * time.Second)
					require.Zero(t, dbtest.Load(t, s, "g").Value.Left, "of %d", events)
				}
				assert.Equal(t, report.TimerStats{Running: true, Fired: int64(total)}, db.Stats().Timers["countdown"])
			})
		})
	}
}

// timerReasons returns what Health reports about timers.
func timerReasons(db *savepoint.DB) string {
	var texts []string
	for _, r := range db.Health().Reasons {
		if r.What == "timers" {
			texts = append(texts, r.Text)
		}
	}
	return strings.Join(texts, "\n")
}

func TestTimers_RejectedIsVisible(t *testing.T) {
	type store = *savepoint.Store[countdown]
	for name, fix := range map[string]func(*testing.T, store){
		"a later timer": func(t *testing.T, s store) { dbtest.AppendAll(t, s, "g", wound{Left: 1, Step: time.Hour}) },
		"no timer":      func(t *testing.T, s store) { dbtest.AppendAll(t, s, "g", wound{}) },
		"it fires":      func(t *testing.T, s store) { dbtest.AppendAll(t, s, "g", wound{Left: 1}) },
		"purge":         func(t *testing.T, s store) { require.NoError(t, s.Purge(t.Context(), "g")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{NoVerify: true})
				s := countdowns(t, db)
				dbtest.StartTimers(t, s)
				dbtest.AppendAll(t, s, "g", wound{Left: -1, Step: time.Second})
				time.Sleep(10*time.Minute + time.Second)
				stats := db.Stats().Timers["countdown"]
				assert.Contains(t, stats.Error, "it is jammed")
				stats.Error = ""
				assert.Equal(t, report.TimerStats{Running: true, Rejected: 4, Stuck: 1, ID: "g", Overdue: 10 * time.Minute}, stats)
				assert.Contains(t, timerReasons(db), `up to 10m0s overdue; machine "g"`)
				fix(t, s)
				time.Sleep(time.Second)
				assert.Equal(t, report.Good, db.Health().Status, "%v", db.Health())
			})
		})
	}
}

func TestTimers_OverdueIsVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := faulty.New()
		db := dbtest.Open(t, "full", &savepoint.Options{Engine: f, NoVerify: true})
		s := countdowns(t, db)
		dbtest.AppendAll(t, s, "g", wound{Left: 1, Step: time.Hour})
		time.Sleep(9 * time.Minute)
		assert.Empty(t, timerReasons(db), "a server may wait for its players")
		time.Sleep(2 * time.Minute)
		assert.Contains(t, timerReasons(db), "RunTimers has not been running for 11m0s")
		dbtest.StartTimers(t, s)
		heal := f.Inject(faulty.RejectAllSteps(engine.ErrDiskFull))
		time.Sleep(49 * time.Minute)
		assert.Empty(t, timerReasons(db))
		time.Sleep(5 * time.Minute)
		assert.Contains(t, timerReasons(db), "up to 5m0s overdue")
		heal()
		time.Sleep(2 * time.Second)
		assert.Empty(t, timerReasons(db))
	})
}

func TestTimers_ClockSetBack(t *testing.T) {
	for _, running := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var ahead atomic.Int64
			ahead.Store(int64(8 * time.Hour))
			db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{NoVerify: true, Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
			s := countdowns(t, db)
			if running {
				dbtest.StartTimers(t, s)
			}
			dbtest.AppendAll(t, s, "g", wound{Left: 1, Step: time.Minute})
			synctest.Wait()
			if ahead.Store(0); !running {
				dbtest.StartTimers(t, s)
			}
			time.Sleep(2 * time.Second)
			assert.Contains(t, timerReasons(db), "written 7h59m58s in the future")
			dbtest.AppendAll(t, s, "g", wound{Left: 1, Step: time.Minute})
			assert.Empty(t, timerReasons(db))
		})
	}
}
