package savepoint

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type bell struct{ Rang time.Time }

type rung struct{}

func (rung) Apply(b *bell, m Meta) error { b.Rang = m.Time; return nil }

// ringing runs the timers of a bell that rings half an hour after its last write. The test can set
// the clock ahead of the elapsed time. If wall is true, the database treats that clock as the
// system clock.
func ringing(t *testing.T, wall bool, fn func(seq func() uint64, ahead, asked *atomic.Int64)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		db, err := Open(Memory, &Options{NoVerify: true})
		require.NoError(t, err)
		var ahead, asked atomic.Int64
		db.opt.wallClock = wall
		db.opt.Now = func() time.Time { asked.Add(1); return time.Now().Add(time.Duration(ahead.Load())) }
		s, err := Register(db, Kind[bell]{Name: "bell", Events: Events[bell]{"rung": rung{}}, Timer: func(s *State[bell]) (time.Time, Event[bell]) {
			return s.Updated.Add(time.Hour / 2), rung{}
		}})
		require.NoError(t, err)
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
