//go:build slow

package write_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/counter"
)

// A bell's N is the time at which it last rang, in Unix nanoseconds, or 0.
type bell = counter.State

type rung struct{}

func (rung) Apply(b *bell, m savepoint.Meta) error {
	b.N = m.Time.UnixNano()
	return nil
}

func registerBell(t *testing.T, db *savepoint.DB, timer func(*savepoint.State[bell]) (time.Time, savepoint.Event[bell])) *savepoint.Store[bell] {
	s, err := savepoint.Register(db, savepoint.Kind[bell]{Name: "bell", Events: savepoint.Events[bell]{"rung": rung{}}, Unrecorded: true, Timer: timer})
	require.NoError(t, err)
	return s
}

// coreOf returns the implementation of db, for what the API can neither set nor show.
func coreOf(db *savepoint.DB) *core.DB {
	return (*core.DB)(reflect.ValueOf(db).Elem().FieldByName("core").UnsafePointer())
}

// ringing runs the timers of a bell that rings half an hour after its last write. The test can set
// the clock ahead of the elapsed time. If wall is true, the database treats that clock as the
// system clock.
func ringing(t *testing.T, wall bool, fn func(seq func() uint64, ahead, asked *atomic.Int64)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{NoVerify: true})
		require.NoError(t, err)
		var ahead, asked atomic.Int64
		coreOf(db).Options.WallClock = wall
		coreOf(db).Options.Now = func() time.Time { asked.Add(1); return time.Now().Add(time.Duration(ahead.Load())) }
		s := registerBell(t, db, func(s *savepoint.State[bell]) (time.Time, savepoint.Event[bell]) {
			return s.Updated.Add(time.Hour / 2), rung{}
		})
		_, err = s.Append(ctx, "a", rung{})
		require.NoError(t, err)
		ran := make(chan error, 1)
		go func() { ran <- s.RunTimers(ctx) }()
		time.Sleep(10 * time.Second)
		fn(func() uint64 {
			st, err := s.Load(ctx, "a")
			require.NoError(t, err)
			return st.Seq
		}, &ahead, &asked)
		cancel()
		assert.ErrorIs(t, <-ran, context.Canceled)
		require.NoError(t, db.Close())
	})
}

// TestStore_RunTimers_Jump moves the clock ahead by an hour. The timer that this makes due must
// fire after a minute, with no busy waiting until then.
func TestStore_RunTimers_Jump(t *testing.T) {
	ringing(t, true, func(seq func() uint64, ahead, asked *atomic.Int64) {
		ahead.Store(int64(time.Hour))
		asked.Store(0)
		time.Sleep(59 * time.Second)
		assert.EqualValues(t, 1, seq())
		assert.Less(t, asked.Load(), int64(200))
		time.Sleep(3 * time.Second)
		assert.EqualValues(t, 2, seq())
		time.Sleep(31 * time.Minute)
		assert.EqualValues(t, 3, seq())
	})
}

// TestStore_RunTimers_JumpBack sets the clock back by an hour, before and after the timer has
// fired. The timer must fire late, and only once.
func TestStore_RunTimers_JumpBack(t *testing.T) {
	ringing(t, false, func(seq func() uint64, ahead, _ *atomic.Int64) {
		ahead.Store(-int64(time.Hour))
		time.Sleep(89 * time.Minute)
		assert.EqualValues(t, 1, seq())
		time.Sleep(time.Minute)
		assert.EqualValues(t, 2, seq())
		ahead.Add(-int64(time.Hour))
		time.Sleep(89 * time.Minute)
		assert.EqualValues(t, 2, seq())
		time.Sleep(time.Minute)
		assert.EqualValues(t, 3, seq())
	})
}

// Games leave the timer queue soon after they end, in whichever way, although their timers were a
// week away. A game whose last write fails keeps its timer.
func TestStore_RunTimers_ForgetsFinishedGames(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	const week = 7 * 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		db, err := savepoint.Open("bells", &savepoint.Options{NoVerify: true, Engine: faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if failing.Load() {
				return engine.ErrNothingStored
			}
			return c.Run()
		}})})
		require.NoError(t, err)
		defer db.Close()
		s := registerBell(t, db, func(s *savepoint.State[bell]) (time.Time, savepoint.Event[bell]) {
			if s.Value.N != 0 {
				return time.Time{}, nil
			}
			return s.Updated.Add(week), rung{}
		})
		ctx, start := t.Context(), time.Now()
		go func() { _ = s.RunTimers(ctx) }()
		synctest.Wait()
		for i := range 31 {
			_, err := s.Save(ctx, fmt.Sprint(i), bell{})
			require.NoError(t, err)
		}
		time.Sleep(time.Hour)
		queued := coreOf(db).Kinds.Find("bell").Timers.Len
		require.Equal(t, 31, queued())

		for i := range 30 {
			switch id := fmt.Sprint(i); i % 3 {
			case 0:
				_, err = s.Append(ctx, id, rung{})
			case 1:
				_, err = s.Delete(ctx, id)
			case 2:
				err = s.Purge(ctx, id)
			}
			require.NoError(t, err)
		}
		failing.Store(true)
		_, err = s.Append(ctx, "30", rung{})
		require.Error(t, err)
		failing.Store(false)
		time.Sleep(2 * time.Second)
		require.Equal(t, 1, queued())

		time.Sleep(week)
		st, err := s.Load(ctx, "30")
		require.NoError(t, err)
		require.WithinDuration(t, start.Add(week), time.Unix(0, st.Value.N), time.Millisecond)
		require.Zero(t, queued())
		require.Zero(t, db.Stats().Timers["bell"].Rejected)
	})
}

// A game keeps its timer if the write that would have ended it fails only after the queue has
// checked the game.
func TestStore_RunTimers_SlowFailureKeepsTheTimer(t *testing.T) {
	t.Run("commit", func(t *testing.T) { failSlowly(t, faulty.FailCommits(engine.ErrNothingStored)) })
	t.Run("step", func(t *testing.T) { failSlowly(t, faulty.RejectAllSteps(errors.New("rejected"))) })
}

func failSlowly(t *testing.T, failure faulty.Fault) {
	const turn = 20 * time.Second
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		db, err := savepoint.Open("bells", &savepoint.Options{NoVerify: true, Engine: faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if failing.Swap(false) {
				time.Sleep(5 * time.Second)
				return failure.Commit(c)
			}
			return c.Run()
		}})})
		require.NoError(t, err)
		defer db.Close()
		s := registerBell(t, db, func(s *savepoint.State[bell]) (time.Time, savepoint.Event[bell]) {
			if s.Value.N != 0 {
				return time.Time{}, nil
			}
			return s.Updated.Add(turn), rung{}
		})
		ctx, start := t.Context(), time.Now()
		go func() { _ = s.RunTimers(ctx) }()
		_, err = s.Save(ctx, "b", bell{})
		require.NoError(t, err)
		synctest.Wait()

		failing.Store(true)
		_, err = s.Append(ctx, "b", rung{})
		require.Error(t, err)

		time.Sleep(time.Hour)
		st, err := s.Load(ctx, "b")
		require.NoError(t, err)
		require.WithinDuration(t, start.Add(turn), time.Unix(0, st.Value.N), time.Millisecond)
		require.Zero(t, db.Stats().Timers["bell"].Rejected)
	})
}
