package offsite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/async"
	"github.com/liap-tui/savepoint/internal/pace"
)

// A player or a start waits for the requests of this package, so they are retried only briefly.
const (
	attempts     = 4
	firstLimit   = 2 * time.Second // of the first attempt; each further one may take three times as long
	firstPause   = 100 * time.Millisecond
	slowestSpeed = 64 << 10 // bytes a second
)

// retry makes a request that sends size bytes, and repeats it if it fails or hangs.
func retry[T any](ctx context.Context, size int, request func(context.Context) (T, error)) (T, error) {
	limit, pause := firstLimit+time.Duration(size/slowestSpeed)*time.Second, firstPause
	for n := 1; ; n, limit, pause = n+1, 3*limit, 3*pause {
		value, err := attempt(ctx, limit, request)
		if err == nil || n == attempts || permanent(err) || pace.Rest(ctx, pause) != nil {
			return value, err
		}
	}
}

// smallLimit is the total time for a request whose object is known to be tiny.
const smallLimit = 15 * time.Second

// retrySmall is retry for the lease and the probe. A start that needs a store that hangs would
// otherwise wait for over a minute before it reports anything.
func retrySmall[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, smallLimit)
	defer cancel()
	return retry(ctx, 0, request)
}

// attempt makes one request. It returns after limit even if the target ignores its context.
func attempt[T any](ctx context.Context, limit time.Duration, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var none, value T
	done := async.Call("the target", func() (err error) {
		value, err = request(ctx)
		return err
	})
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, fmt.Errorf("the store is not responding: %w", context.Cause(ctx))
	}
}

// permanent reports whether the store has answered, so that another attempt would fail the same
// way.
func permanent(err error) bool {
	return slices.ContainsFunc([]error{
		fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported,
		backup.ErrChanged, engine.ErrLost, engine.ErrCorrupt, engine.ErrNewer,
	}, func(known error) bool { return errors.Is(err, known) })
}
