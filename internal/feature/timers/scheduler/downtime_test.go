package scheduler

import (
	"math"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestDowntime_AsOf(t *testing.T) {
	var d Downtime
	now := int64(50)
	clock := func() time.Time { return time.UnixMicro(now) }
	total := func() int64 { return d.Between(0, math.MaxInt64, clock).Microseconds() }
	d.Set(Outages{{10, 20, Stopped}, {30, 40, Stopped}})
	d.Block(clock)
	now = 57
	assert.EqualValues(t, 27, total())

	assert.False(t, AsOf(35, func() {}))
	assert.True(t, AsOf(35, func() {
		AsOf(12, func() { assert.EqualValues(t, 2, total(), "nested") })
		assert.EqualValues(t, 15, total())
		other := make(chan int64)
		go func() { other <- total() }()
		assert.EqualValues(t, 27, <-other, "another goroutine")
		var deep func(int) int64
		deep = func(n int) int64 {
			if n == 0 {
				return total()
			}
			return deep(n - 1)
		}
		assert.EqualValues(t, 15, deep(500))
	}))
	assert.Panics(t, func() { AsOf(0, func() { panic("in Timer") }) })
	AsOf(52, func() { assert.EqualValues(t, 22, total()) })

	assert.True(t, d.Unblock(clock))
	now = 100
	assert.False(t, d.Unblock(clock))
	assert.Equal(t, Outages{{10, 20, Stopped}, {30, 40, Stopped}, {50, 57, Blocked}}, d.All(clock))
}

// The Timers of two databases ask for the downtime of one of them.
func TestDowntime_AsOfInTwoDatabases(t *testing.T) {
	var b Downtime
	b.Set(Outages{{10, 20, Stopped}})
	total := func() int64 { return b.Between(0, math.MaxInt64, time.Now).Microseconds() }
	var wg sync.WaitGroup
	for _, at := range []int64{12, 15} {
		wg.Go(func() {
			for range 100 {
				assert.True(t, AsOf(at, func() {
					runtime.Gosched()
					assert.Equal(t, at-10, total())
				}))
			}
		})
	}
	wg.Wait()
}
