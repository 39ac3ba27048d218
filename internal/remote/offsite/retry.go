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
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/async"
)

// These constants control retries. A player or a starting server is waiting for each request of
// this package, so requests are retried only briefly.
const (
	attempts     = 4
	firstLimit   = 2 * time.Second // timeout of the first attempt; it triples with each further attempt
	firstPause   = 100 * time.Millisecond
	slowestSpeed = 64 << 10 // the slowest upload speed that timeouts allow for, in bytes a second
)

// retry calls request, and repeats the call if it fails or hangs. size is the number of bytes that
// the request sends; a larger request gets a longer timeout.
func retry[T any](ctx context.Context, size int, request func(context.Context) (T, error)) (T, error) {
	limit := firstLimit + time.Duration(size/slowestSpeed)*time.Second
	pauses := pace.Backoff{First: firstPause, Max: time.Second, Factor: 3}
	for n := 1; ; n++ {
		value, err := attempt(ctx, limit, request)
		if err == nil || n == attempts || permanent(err) {
			return value, err
		}
		if pauses.Rest(ctx) != nil {
			return value, err
		}
		limit *= 3
	}
}

// smallLimit is the time limit for all attempts of retrySmall together.
const smallLimit = 15 * time.Second

// retrySmall is like retry, but gives up after smallLimit. It is for the tiny lease and probe
// objects. Without this limit, a hanging store would block startup for over a minute before an
// error is reported.
func retrySmall[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, smallLimit)
	defer cancel()
	return retry(ctx, 0, request)
}

// attempt calls request once. It returns after limit at the latest, even if request ignores its
// context.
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
		return none, fmt.Errorf("the object store is not responding: %w", context.Cause(ctx))
	}
}

// permanent reports whether err is a definite answer from the object store, such as a missing
// object or a denied permission, so that a retry would fail the same way.
func permanent(err error) bool {
	return slices.ContainsFunc([]error{
		fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported,
		backup.ErrChanged, engine.ErrLost, engine.ErrCorrupt, engine.ErrNewer,
	}, func(known error) bool { return errors.Is(err, known) })
}
