package queue

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestQueue_OrderAndGroups(t *testing.T) {
	var mu sync.Mutex
	var got []int
	gate := make(chan struct{})
	groups := 0
	q := New(1000, 1<<20, nil, func(g []int, _ func()) {
		<-gate
		mu.Lock()
		groups++
		got = append(got, g...)
		mu.Unlock()
	})
	for i := range 100 {
		require.NoError(t, q.Reserve(t.Context(), 0))
		q.Push(i, 1, 0)
	}
	close(gate)
	q.Close()
	require.Len(t, got, 100)
	for i, v := range got {
		require.Equal(t, i, v)
	}
	assert.Less(t, groups, 100, "what is queued while a group runs becomes one group")
	require.ErrorIs(t, q.Reserve(t.Context(), 0), ErrClosed)
	q.Close()
}

// TestQueue_WaitsForPlaces checks that a caller that has reserved a slot when a group is formed
// joins that group, even if nothing is pushed for a while.
func TestQueue_WaitsForPlaces(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the goroutines take turns
	var groups [][]int
	q := New(10, 1<<20, nil, func(g []int, _ func()) { groups = append(groups, slices.Clone(g)) })
	require.NoError(t, q.Reserve(t.Context(), 0))
	require.NoError(t, q.Reserve(t.Context(), 0))
	go func() {
		for range yields / 4 {
			runtime.Gosched()
		}
		q.Push(2, 1, 0)
	}()
	q.Push(1, 1, 0)
	q.Close()
	require.Equal(t, [][]int{{1, 2}}, groups)
}

func TestQueue_Bounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		q := New(2, 100, nil, func([]int, func()) { <-gate })
		require.NoError(t, q.Reserve(t.Context(), 0))
		require.NoError(t, q.Reserve(t.Context(), 0))
		require.ErrorIs(t, q.Reserve(t.Context(), 0), ErrFull, "count")
		q.Release()
		q.Push(1, 100, 0)
		require.ErrorIs(t, q.Reserve(t.Context(), 0), ErrFull, "bytes")

		ctx, cancel := context.WithCancelCause(t.Context())
		why := errors.New("enough")
		res := make(chan error, 2)
		go func() { res <- q.Await(ctx, 0) }()
		synctest.Wait()
		cancel(why)
		require.ErrorIs(t, <-res, why)

		go func() { res <- q.Await(t.Context(), 0) }()
		synctest.Wait()
		require.Empty(t, res, "it waits while the queue is full")
		close(gate)
		require.NoError(t, <-res, "a place is free once the group is done")
		require.NoError(t, q.Reserve(t.Context(), 0), "and Await has not taken it")
		q.Release()
		q.Close()
		items, bytes := q.Len()
		assert.Zero(t, items)
		assert.Zero(t, bytes)
	})
}

func TestQueue_Lend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []int
		q := New(1, 1<<20, nil, func(g []int, _ func()) { got = append(got, g...) })
		require.NoError(t, q.Reserve(t.Context(), 0))
		require.ErrorIs(t, q.Reserve(t.Context(), 0), ErrFull)
		waited := make(chan error)
		go func() { waited <- q.Await(t.Context(), 0) }()
		synctest.Wait()
		q.Lend()
		require.NoError(t, <-waited)
		require.NoError(t, q.Reserve(t.Context(), 0))
		require.ErrorIs(t, q.Reserve(t.Context(), 0), ErrFull)
		q.Push(1, 1, 0)
		synctest.Wait()
		assert.Equal(t, []int{1}, got, "the group does not wait for the owner of the place")
		closed := make(chan struct{})
		go func() { q.Close(); close(closed) }()
		synctest.Wait()
		q.Push(2, 1, 0)
		q.Reclaim()
		<-closed
		assert.Equal(t, []int{1, 2}, got, "Close waits for the owner of the place")
	})
}

func TestQueue_CloseReleasesWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(1, 100, nil, func([]int, func()) {})
		require.NoError(t, q.Reserve(t.Context(), 0))
		res := make(chan error, 1)
		go func() { res <- q.Await(t.Context(), 0) }()
		synctest.Wait()
		closed := make(chan struct{})
		go func() { q.Close(); close(closed) }()
		require.ErrorIs(t, <-res, ErrClosed)
		synctest.Wait()
		select {
		case <-closed:
			t.Fatal("Close returned while a place was held")
		default:
		}
		q.Push(7, 1, 0)
		<-closed
	})
}

func TestQueue_Concurrent(t *testing.T) {
	var sum, most atomic.Int64
	var inside atomic.Int32
	q := New(64, 1<<10, nil, func(g []int, _ func()) {
		assert.Equal(t, int32(1), inside.Add(1))
		defer inside.Add(-1)
		most.Store(max(most.Load(), int64(len(g))))
		for _, v := range g {
			sum.Add(int64(v))
		}
	})
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for range 1000 {
				for {
					err := q.Reserve(t.Context(), 0)
					if err == nil {
						break
					}
					if !assert.ErrorIs(t, err, ErrFull) || !assert.NoError(t, q.Await(t.Context(), 0)) {
						return
					}
				}
				q.Push(1, 100, 0)
			}
		})
	}
	wg.Wait()
	q.Close()
	assert.EqualValues(t, 16000, sum.Load())
	assert.LessOrEqual(t, most.Load(), int64(64))
	items, bytes := q.Len()
	assert.Zero(t, items)
	assert.Zero(t, bytes)
}

func TestQueue_PlacesAreFreeBeforeTheResult(t *testing.T) {
	answers := make(chan int)
	var q *Queue[int]
	q = New(1, 100, nil, func(g []int, free func()) {
		free()
		free() // a second call has no effect
		items, bytes := q.Len()
		assert.Zero(t, items)
		assert.Zero(t, bytes)
		answers <- g[0]
	})
	for i := range 100 {
		require.NoError(t, q.Reserve(t.Context(), 0))
		q.Push(i, 1, 0)
		require.Equal(t, i, <-answers)
		items, _ := q.Len()
		assert.Zero(t, items)
	}
	q.Close()
}

// TestQueue_Allocs checks that the queue allocates per group, not per item.
func TestQueue_Allocs(t *testing.T) {
	for _, items := range []int{1, 500} {
		begun, gate, ended := make(chan struct{}), make(chan struct{}), make(chan int)
		q := New(1000, 1<<20, nil, func(g []int, free func()) {
			begun <- struct{}{}
			<-gate
			free()
			ended <- len(g)
		})
		push := func() {
			if err := q.Reserve(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			q.Push(7, 1, 0)
		}
		allocs := testing.AllocsPerRun(20, func() {
			push()
			<-begun // items pushed from now on form the next group
			for range items {
				push()
			}
			gate <- struct{}{}
			first := <-ended
			<-begun
			gate <- struct{}{}
			if second := <-ended; first != 1 || second != items {
				t.Fatalf("groups of %d and %d items", first, second)
			}
		})
		assert.LessOrEqual(t, allocs, 8.0, "two groups, the second one of %d", items)
		q.Close()
	}
}

// The next group is not formed while a goroutine that the previous one has woken has yet to run.
func TestQueue_AwaitsWokenWriters(t *testing.T) {
	for _, comesBack := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			groups := make(chan []int)
			q := New(10, 1<<20, nil, func(g []int, _ func()) { groups <- slices.Clone(g) })
			defer q.Close()
			push := func(item int) *Round {
				require.NoError(t, q.Reserve(t.Context(), 0))
				defer synctest.Wait()
				return q.Push(item, 1, 0)
			}
			first := push(1)
			first.sleepers.Add(1) // a writer that is slow to be scheduled
			push(2)
			require.Equal(t, []int{1}, <-groups)
			synctest.Wait()
			if comesBack {
				push(3)
				require.Equal(t, []int{2, 3}, <-groups)
				return
			}
			first.sleepers.Add(-1)
			first.Wait(nil)
			require.Equal(t, []int{2}, <-groups)
		})
	}
}

func TestQueue_LoneWriterNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(10, 1<<20, nil, func([]int, func()) {})
		defer q.Close()
		start := time.Now()
		for i := range 3 * restGroups {
			require.NoError(t, q.Reserve(t.Context(), 0))
			q.Push(i, 1, 0).Wait(nil)
		}
		require.Zero(t, time.Since(start))
	})
}
