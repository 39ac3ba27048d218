// Package parallel runs calls concurrently and reports their results one at a time.
package parallel

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// ErrEnded is the result of a call that ended its goroutine by runtime.Goexit.
var ErrEnded = errors.New("an application callback called runtime.Goexit")

// Do calls do for each i from 0 to n-1, using at most workers goroutines, and passes each result to
// report. Calls to report are serialized, in no particular order. Once ctx is done, Do calls report
// with the cause of ctx instead of calling do. If report returns an error, Do waits for the running
// calls and returns that error.
func Do[R any](ctx context.Context, workers, n int, do func(i int) (R, error), report func(i int, r R, err error) error) error {
	var next atomic.Int64
	var mu sync.Mutex
	var failed error
	finish := func(i int, r R, err error) (proceed bool) {
		mu.Lock()
		defer mu.Unlock()
		if failed == nil {
			failed = ErrEnded // unless report returns
			failed = report(i, r, err)
		}
		return failed == nil
	}
	var wg sync.WaitGroup
	var work func()
	work = func() {
		i := 0
		returned := true
		defer func() {
			var none R
			if !returned && finish(i, none, ErrEnded) {
				wg.Go(work)
			}
		}()
		for {
			i = int(next.Add(1)) - 1
			if i >= n {
				return
			}
			var r R
			err := context.Cause(ctx)
			if err == nil {
				returned = false
				r, err = do(i)
				returned = true
			}
			if !finish(i, r, err) {
				return
			}
		}
	}
	for range min(workers, n) {
		wg.Go(work)
	}
	wg.Wait()
	return failed
}

// Each calls fn for each i from 0 to n-1, using at most workers goroutines. The first error cancels
// the context of the running calls, and no further call starts. Each waits for the running calls,
// and returns that error, or the cause of ctx if ctx was done first.
func Each(ctx context.Context, workers, n int, fn func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	call := func(i int) (struct{}, error) { return struct{}{}, fn(ctx, i) }
	cancelOnError := func(_ int, _ struct{}, err error) error {
		if err != nil {
			cancel(err)
		}
		return err
	}
	_ = Do(ctx, workers, n, call, cancelOnError) // Its error is the cause of ctx, or a later one.
	return context.Cause(ctx)
}

// Contain calls fn in a new goroutine, waits for it and returns its error. If fn calls
// runtime.Goexit, the caller's goroutine survives, and Contain returns ErrEnded.
func Contain(fn func() error) error {
	return Do(context.Background(), 1, 1, func(int) (struct{}, error) { return struct{}{}, fn() },
		func(_ int, _ struct{}, err error) error { return err })
}
