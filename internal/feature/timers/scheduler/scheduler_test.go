package scheduler

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

func started() *Queue {
	q := new(Queue)
	q.Start(false)
	return q
}

// TestQueue sets random times for 50 machines. Each machine must be dequeued at the earliest time
// that was set for it since it was last dequeued.
func TestQueue(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, 5, 500)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var q Queue
		q.Recheck("a")
		assert.Nil(t, q.future, "not started")
		require.True(t, q.Start(false))
		require.False(t, q.Start(false))
		want := map[string]int64{}
		for now := int64(0); now < 20e6; now += rng.Int64N(200e3) { // Some checks become late.
			for range rng.IntN(5) {
				id, at := fmt.Sprint(rng.IntN(50)), now+rng.Int64N(3e6)-500e3
				q.Set(id, Timer{At: at, State: 1})
				if old, ok := want[id]; !ok || at < old {
					want[id] = at
				}
			}
			if rng.IntN(3) == 0 {
				continue
			}
			for c := q.Next(time.UnixMicro(now)); c != nil; c = q.Next(time.UnixMicro(now)) {
				require.Equal(t, want[c.ID], c.At, "seed %d", seed)
				require.LessOrEqual(t, c.At, now)
				delete(want, c.ID)
				q.Accepted(c, 1)
			}
			first := time.Hour
			for _, at := range want {
				require.Greater(t, at, now, "seed %d", seed)
				first = min(first, time.Duration(at-now)*time.Microsecond)
			}
			require.Equal(t, first, q.Pause(time.UnixMicro(now), time.Hour))
		}
		q.Stop()
		assert.False(t, q.Running())
	}
}

func TestQueue_TakesTurns(t *testing.T) {
	q, now := started(), time.Unix(1000, 0)
	due := func(id string, ago time.Duration) { q.Set(id, Timer{At: Micros(now.Add(-ago)), State: 1}) }
	due("far behind", 10*time.Minute)
	due("behind", time.Minute)
	var order []string
	for i := range 8 {
		if i == 3 {
			due("live 1", 2*time.Millisecond)
			due("live 2", time.Millisecond)
		}
		c := q.Next(now)
		q.Accepted(c, 1)
		order = append(order, c.ID)
		if c.At < Micros(now.Add(-time.Second)) {
			q.Set(c.ID, Timer{At: c.At + 1e6, State: 1})
		}
	}
	assert.Equal(t, []string{"far behind", "behind", "far behind", "live 1", "behind", "live 2", "far behind", "behind"}, order)
	assert.Equal(t, 10*time.Minute-3*time.Second, q.Stats(now, now).Overdue)
}

// TestQueue_Rejected checks that the pause doubles up to an hour, until an event is accepted.
func TestQueue_Rejected(t *testing.T) {
	q, now := started(), time.Unix(1, 0)
	q.Recheck("a")
	var pauses []int
	for range 8 {
		q.Rejected(q.Next(now), now, assert.AnError)
		pause := q.Pause(now, 2*time.Hour)
		pauses = append(pauses, int(pause/time.Minute))
		now = now.Add(pause)
	}
	assert.Equal(t, []int{1, 2, 4, 8, 16, 32, 60, 60}, pauses)
	q.Accepted(q.Next(now), 1)
	assert.Empty(t, q.trouble)
}

func TestMicros(t *testing.T) {
	for at, want := range map[time.Time]int64{
		time.Unix(0, 0):     0,
		time.Unix(0, 1):     1,
		time.Unix(0, 1000):  1,
		time.Unix(-1, 1001): -1e6 + 2,
		time.Date(300000, 1, 1, 0, 0, 0, 0, time.UTC):       math.MaxInt64,
		time.Date(-300000, 1, 1, 0, 0, 0, 0, time.UTC):      math.MinInt64,
		time.UnixMicro(math.MaxInt64).Add(time.Microsecond): math.MaxInt64,
	} {
		assert.Equal(t, want, Micros(at), "%v", at)
	}
}

// TestJumps lets the clock run normally, jump back, and jump ahead by less and by more than a
// minute.
func TestJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j Jumps
		ahead := time.Duration(0)
		held := func(by time.Duration) bool {
			time.Sleep(time.Second)
			ahead += by
			return j.Held(time.Now().Add(ahead))
		}
		for _, by := range []time.Duration{0, 0, -time.Hour, 59 * time.Second, 0} {
			require.False(t, held(by), by)
		}
		require.True(t, held(time.Hour))
		for range 59 {
			require.True(t, held(0))
		}
		assert.False(t, held(0))
	})
}

func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lines
		for n := range 30 {
			pass, dropped := l.Pass()
			require.Equal(t, n < linesAMinute, pass)
			require.Zero(t, dropped)
		}
		time.Sleep(time.Minute)
		pass, dropped := l.Pass()
		assert.True(t, pass)
		assert.Equal(t, 30-linesAMinute, dropped)
	})
}

// A machine that is found both in the cache and in the file at startup is rejected twice, but is
// still retried after the initial pause.
func TestQueue_RejectedTwice(t *testing.T) {
	q, now := started(), time.Unix(1000, 0)
	for range 2 {
		q.Recheck("a")
		q.Rejected(q.Next(now), now, assert.AnError)
	}
	assert.Equal(t, time.Minute, q.Pause(now, time.Hour))
}

func TestQueue_PurgedDuringACheck(t *testing.T) {
	var q Queue
	now := time.Now()
	require.True(t, q.Start(false))
	q.Recheck("a")
	q.Recheck("b")
	running := []*Check{q.Next(now), q.Next(now)}
	q.Purged("a")
	for _, c := range running {
		q.Rejected(c, now, assert.AnError)
	}
	stats := q.Stats(now, now)
	assert.EqualValues(t, 1, stats.Stuck)
	assert.Equal(t, "b", stats.ID)
}
