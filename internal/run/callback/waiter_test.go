package callback

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestWaiter_YoungestOfACircleGivesWay makes each of several waiters hold one lock and wait for
// another waiter's lock, in random order. The youngest waiter in each cycle must give way, and no
// other may.
func TestWaiter_YoungestOfACircleGivesWay(t *testing.T) {
	for seed := range uint64(500) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			n := 2 + rng.IntN(7)
			m := NewMarks(n)
			defer m.End()
			locks, waiters, wants := make([]Lock, n), make([]*Waiter, n), make([]int, n)
			for i := range n {
				waiters[i], wants[i] = m.NewWaiter(), (i+1+rng.IntN(n-1))%n
				require.NoError(t, locks[i].Acquire(t.Context(), m, waiters[i]))
				waiters[i].Hold(&locks[i])
			}
			errs := make([]error, n)
			ctx, cancel := context.WithCancel(t.Context())
			for _, i := range rng.Perm(n) {
				go func() { errs[i] = locks[wants[i]].Acquire(ctx, m, waiters[i]) }()
				if rng.IntN(2) == 0 {
					synctest.Wait()
				}
			}
			synctest.Wait()
			for i := range n {
				youngest, next := i, wants[i] // the youngest in i's cycle, if i is in one
				for range n {
					if next == i {
						break
					}
					youngest, next = max(youngest, next), wants[next]
				}
				if next == i && youngest == i {
					assert.ErrorIs(t, errs[i], ErrGaveWay, "seed %d: %d of %v", seed, i, wants)
				} else {
					assert.NoError(t, errs[i], "seed %d: %d of %v", seed, i, wants)
				}
			}
			cancel()
			synctest.Wait()
		})
	}
}

// TestWaiter_LimitOfAWait checks how long a waiter that holds one lock waits for another that stays
// locked. The first waiter gives way after maxHold, and the next one immediately. A waiter that has
// given way before waits longer, and one that holds no lock waits indefinitely.
func TestWaiter_LimitOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMarks(10)
		defer m.End()
		var stuck, own Lock
		require.True(t, stuck.TryAcquire())
		took := func(w *Waiter) time.Duration {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			start := time.Now()
			require.Error(t, stuck.Acquire(ctx, m, w))
			return time.Since(start)
		}
		first := m.NewWaiter()
		assert.Equal(t, time.Minute, took(first), "it holds nothing")
		first.Hold(&own)
		assert.Equal(t, maxHold, took(first))
		assert.Equal(t, 2*maxHold, took(first))
		second := m.NewWaiter()
		second.Hold(&own)
		assert.Zero(t, took(second))
		assert.Equal(t, maxHold, took(second))
		first.Drop(&own)
		assert.Equal(t, time.Minute, took(first))

		go func() { time.Sleep(time.Second); stuck.Release() }()
		require.NoError(t, stuck.Acquire(t.Context(), m, Call))
		third := m.NewWaiter()
		third.Hold(&own)
		assert.Equal(t, maxHold, took(third), "the lock was free in between")
	})
}
