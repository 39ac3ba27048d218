package parallel

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestDo_Workers blocks each call until no more can start. Exactly the given number of calls must
// then be running, and each result must be reported once.
func TestDo_Workers(t *testing.T) {
	for _, c := range []struct{ workers, n int }{{1, 5}, {2, 5}, {3, 9}, {8, 3}, {4, 0}} {
		t.Run(fmt.Sprint(c.workers, " workers ", c.n, " calls"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				reported := make([]int, c.n)
				err := Do(context.Background(), c.workers, c.n, func(i int) (int, error) {
					time.Sleep(time.Second) // synctest's clock advances only when every goroutine is blocked
					return i, nil
				}, func(i, r int, err error) error {
					assert.Equal(t, i, r)
					reported[i]++
					return err
				})
				require.NoError(t, err)
				assert.Equal(t, slices.Repeat([]int{1}, c.n), reported)
				rounds := (c.n + c.workers - 1) / c.workers
				assert.Equal(t, time.Duration(rounds)*time.Second, time.Since(began), "calls run at the same time")
			})
		})
	}
}

// TestDo_Stops checks that no further call starts after a report fails or the context is canceled.
func TestDo_Stops(t *testing.T) {
	full := errors.New("full")
	calls := 0
	err := Do(context.Background(), 1, 10, func(int) (int, error) { calls++; return 0, nil }, func(i, _ int, _ error) error {
		if i == 3 {
			return full
		}
		return nil
	})
	require.ErrorIs(t, err, full)
	assert.Equal(t, 4, calls)

	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(full)
	seen := 0
	require.NoError(t, Do(ctx, 2, 10, func(int) (int, error) { t.Error("a call after the end"); return 0, nil }, func(_, _ int, err error) error {
		seen++
		assert.ErrorIs(t, err, full)
		return nil
	}))
	assert.Equal(t, 10, seen, "each one is reported as not done")
}

// TestDo_Goexit checks that a call that exits with runtime.Goexit is reported like any other, and
// that the remaining calls continue. If the report function exits that way, Do ends.
func TestDo_Goexit(t *testing.T) {
	for _, workers := range []int{1, 3} {
		var ended []int
		require.NoError(t, Do(context.Background(), workers, 10, func(i int) (int, error) {
			if i%3 == 0 {
				runtime.Goexit()
			}
			return i, nil
		}, func(i, _ int, err error) error {
			if errors.Is(err, ErrEnded) {
				ended = append(ended, i)
			}
			return nil
		}))
		slices.Sort(ended)
		require.Equal(t, []int{0, 3, 6, 9}, ended)
		require.ErrorIs(t, Do(context.Background(), workers, 10, func(i int) (int, error) { return i, nil },
			func(int, int, error) error { runtime.Goexit(); return nil }), ErrEnded)
	}
}

// TestEach_FirstErrorCancels checks that a failed call interrupts the running ones, that no further
// call starts, and that the errors of the interrupted calls do not hide the first.
func TestEach_FirstErrorCancels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full := errors.New("full")
		started := make([]bool, 5)
		err := Each(context.Background(), 3, len(started), func(ctx context.Context, i int) error {
			started[i] = true
			if i == 1 {
				time.Sleep(time.Second) // The other two workers have started by then.
				return full
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(t, err, full)
		assert.Equal(t, []bool{true, true, true, false, false}, started)
	})
}
