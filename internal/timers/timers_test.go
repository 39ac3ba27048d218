package timers

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/long"
)

// TestQueue sets random times of 50 machines, and takes them out as the clock goes on: each at the earliest time that it was given since it was out last.
func TestQueue(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, 5, 500)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var q Queue
		q.Set("a", time.Time{}, 1)
		assert.Nil(t, q.next, "not started")
		require.True(t, q.Start())
		require.False(t, q.Start())
		want := map[string]int64{}
		for now := int64(0); now < 2000; now += rng.Int64N(20) {
			for range rng.IntN(5) {
				id, at := fmt.Sprint(rng.IntN(50)), now+rng.Int64N(300)
				q.Set(id, time.UnixMicro(at), 1)
				if old, there := want[id]; !there || at < old {
					want[id] = at
				}
			}
			for last := int64(math.MinInt64); ; {
				l, due := q.Next(time.UnixMicro(now))
				if !due {
					break
				}
				require.Equal(t, want[l.ID], l.At, "seed %d", seed)
				require.LessOrEqual(t, last, l.At, "the earliest first")
				last = l.At
				delete(want, l.ID)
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

// TestQueue_Refused waits longer after each refusal, up to an hour, and forgets that once an event is accepted.
func TestQueue_Refused(t *testing.T) {
	var q Queue
	require.True(t, q.Start())
	now := time.Unix(1, 0)
	var pauses []int
	for range 8 {
		q.Refused("a", now)
		pause := q.Pause(now, 2*time.Hour)
		pauses = append(pauses, int(pause/time.Minute))
		now = now.Add(pause)
		_, due := q.Next(now)
		require.True(t, due)
	}
	assert.Equal(t, []int{1, 2, 4, 8, 16, 32, 60, 60}, pauses)
	for n := range mostHurry {
		events, tooMany := q.Hurries("a")
		require.Equal(t, n, events)
		require.False(t, tooMany)
		q.Accepted("a", true)
	}
	_, tooMany := q.Hurries("a")
	assert.True(t, tooMany)
	q.Accepted("a", false)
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

// TestJumps lets the clock go on with the time, back, and ahead by less and by more than a minute.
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

// TestQueue_RefusedTwiceAtOnce: a machine that the start finds in the cache and in the file is tried again after the first pause.
func TestQueue_RefusedTwiceAtOnce(t *testing.T) {
	var q Queue
	q.Start()
	now := time.Unix(1000, 0)
	for range 2 {
		q.Set("a", time.Time{}, 0)
		q.Next(now)
		q.Refused("a", now)
	}
	assert.Equal(t, time.Minute, q.Pause(now, time.Hour))
}
