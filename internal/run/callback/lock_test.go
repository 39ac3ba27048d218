package callback

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestLock_InOrder checks that waiting calls acquire a lock in the order of their arrival, except
// for calls whose ctx is canceled. A new call does not overtake those that are already waiting.
func TestLock_InOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMarks(10)
		defer m.End()
		var l Lock
		require.True(t, l.TryAcquire())
		var got []int
		ctx, cancel := context.WithCancel(t.Context())
		for i := range 10 {
			go func() {
				mine := t.Context()
				if i%3 == 1 {
					mine = ctx
				}
				if l.Acquire(mine, m, Call) == nil {
					got = append(got, i)
					time.Sleep(time.Second)
					l.Release()
				}
			}()
			synctest.Wait()
		}
		require.ErrorIs(t, l.Acquire(t.Context(), m, Call), ErrBusy)
		cancel()
		synctest.Wait()
		l.Release()
		assert.False(t, l.TryAcquire())
		time.Sleep(time.Minute)
		assert.True(t, l.TryAcquire())
		assert.Equal(t, []int{0, 2, 3, 5, 6, 8, 9}, got)
	})
}

// TestLock_NoLostWakeUp makes many calls contend for a lock, some with a ctx that is canceled just
// as the lock is released. Only one call may hold the lock at a time, and it must be free at the
// end. A lost wake-up would block all calls, which synctest reports as a deadlock.
func TestLock_NoLostWakeUp(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			m := NewMarks(100)
			defer m.End()
			var l Lock
			var inside, held, gaveUp atomic.Int32
			for i := range uint64(20) {
				rng := rand.New(rand.NewPCG(seed, i))
				go func() {
					for range 40 {
						ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+rng.IntN(8))*time.Millisecond)
						if err := l.Acquire(ctx, m, Call); err == nil {
							assert.Equal(t, int32(1), inside.Add(1))
							held.Add(1)
							if rng.IntN(2) == 0 {
								time.Sleep(time.Duration(rng.IntN(3)) * time.Millisecond)
							}
							inside.Add(-1)
							l.Release()
						} else {
							assert.ErrorIs(t, err, context.DeadlineExceeded)
							gaveUp.Add(1)
						}
						cancel()
					}
				}()
			}
			time.Sleep(time.Hour)
			assert.EqualValues(t, 800, held.Load()+gaveUp.Load())
			assert.NotZero(t, gaveUp.Load())
			assert.True(t, l.TryAcquire())
		})
	}
}
