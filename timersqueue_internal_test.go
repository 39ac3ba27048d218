package savepoint

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// Games leave the timer queue soon after they end, in whichever way, although their timers were a
// week away. A game whose last write fails keeps its timer.
func TestStore_RunTimers_ForgetsFinishedGames(t *testing.T) {
	const week = 7 * 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		db, err := Open("bells", &Options{NoVerify: true, Engine: faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if failing.Load() {
				return engine.ErrNothingStored
			}
			return c.Run()
		}})})
		require.NoError(t, err)
		defer db.Close()
		s, err := Register(db, Kind[bell]{Name: "bell", Events: Events[bell]{"rung": rung{}}, Timer: func(s *State[bell]) (time.Time, Event[bell]) {
			if !s.Value.Rang.IsZero() {
				return time.Time{}, nil
			}
			return s.Updated.Add(week), rung{}
		}})
		require.NoError(t, err)
		ctx, start := t.Context(), time.Now()
		go func() { _ = s.RunTimers(ctx) }()
		synctest.Wait()
		for i := range 31 {
			_, err := s.Save(ctx, fmt.Sprint(i), bell{})
			require.NoError(t, err)
		}
		time.Sleep(time.Hour)
		require.Equal(t, 31, s.kind.timers.Len())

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
		require.Equal(t, 1, s.kind.timers.Len())

		time.Sleep(week)
		st, err := s.Load(ctx, "30")
		require.NoError(t, err)
		require.WithinDuration(t, start.Add(week), st.Value.Rang, time.Millisecond)
		require.Zero(t, s.kind.timers.Len())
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
		db, err := Open("bells", &Options{NoVerify: true, Engine: faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if failing.Swap(false) {
				time.Sleep(5 * time.Second)
				return failure.Commit(c)
			}
			return c.Run()
		}})})
		require.NoError(t, err)
		defer db.Close()
		s, err := Register(db, Kind[bell]{Name: "bell", Events: Events[bell]{"rung": rung{}}, Timer: func(s *State[bell]) (time.Time, Event[bell]) {
			if !s.Value.Rang.IsZero() {
				return time.Time{}, nil
			}
			return s.Updated.Add(turn), rung{}
		}})
		require.NoError(t, err)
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
		require.WithinDuration(t, start.Add(turn), st.Value.Rang, time.Millisecond)
		require.Zero(t, db.Stats().Timers["bell"].Rejected)
	})
}
