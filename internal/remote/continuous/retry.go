package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/async"
)

// Time limits for the tries of a call to the target.
//
// A request that hangs looks the same as one that is slow. So when a try takes longer than
// overdueAfter, it keeps running, a second try starts in parallel, and the first to succeed
// provides the result. The second try is restarted every few seconds, so that the call ends soon
// after an outage does. The first try is canceled only after tryTime. The limit then doubles, so
// that a request can finish even over a slow link.
const (
	overdueAfter = 3 * time.Second
	tryTime      = 2 * time.Minute
	timePerByte  = time.Microsecond // extends both limits, for each byte to send

	LongestPause = 4 * time.Second // the longest pause after a failed try
	ReportAfter  = 5               // a call is reported as failing after this many tries

	// retryLimit is how long a call is retried if the target's method has succeeded before. doubt
	// is the shorter limit for a method that has never succeeded, because the cause may then be a
	// wrong setting or a missing permission.
	retryLimit = 10 * time.Minute
	doubt      = 15 * time.Second
)

// FirstPause is the pause after the first failed try of a call. Tests shorten it.
var FirstPause = 100 * time.Millisecond

var errNoTarget = errors.New("backup: no target is set")

// Permanent reports whether a retry would fail with the same error.
func Permanent(err error) bool {
	return slices.ContainsFunc([]error{
		fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid, errors.ErrUnsupported, engine.ErrCorrupt, engine.ErrLost,
	}, func(known error) bool { return errors.Is(err, known) })
}

// A Request describes a call of the target.
type Request struct {
	Method, Name string
	size         int  // bytes to send
	class        any  // requests of one method and class take about equally long
	overlapped   bool // set by Call if two tries ran at the same time
}

func (r *Request) writes() bool { return r.Method == "put" || r.Method == "delete" }

// A try is a single call of the target's method.
type try[T any] struct {
	began  time.Time
	cancel context.CancelFunc
	done   <-chan error
	value  T
}

// result returns the channel that receives the try's error. If t is nil, it returns a nil channel,
// which blocks forever.
func (t *try[T]) result() <-chan error {
	if t == nil {
		return nil
	}
	return t.done
}

// tries holds the running tries of one call. There are at most two.
type tries[T any] struct {
	client        *Client
	r             *Request
	fn            func(context.Context) (T, error)
	first, second *try[T]
	count         int
}

// Call calls fn, which makes one request to the target, and retries it until it succeeds. It gives
// up if the error is permanent (see Permanent), if ctx is done, or after the time that
// Client.retryLimit returns. fn runs the application's Target, so Call tolerates an fn that blocks,
// panics or exits its goroutine.
func Call[T any](ctx context.Context, c *Client, r *Request, fn func(context.Context) (T, error)) (value T, err error) {
	if c.Target == nil {
		return value, errNoTarget
	}
	t := tries[T]{client: c, r: r, fn: fn}
	value, err = t.run(ctx)
	succeededLate := t.stop(ctx)
	if succeededLate && r.writes() && !Permanent(err) {
		return value, nil
	}
	if err != nil {
		err = r.describe(err)
	}
	if errors.Is(err, engine.ErrLost) && c.OnLost != nil {
		c.OnLost(err)
	}
	return value, err
}

func (r *Request) describe(err error) error { return fmt.Errorf("%s %s: %w", r.Method, r.Name, err) }

// run starts tries until one succeeds or the call has to give up; see Call.
func (t *tries[T]) run(ctx context.Context) (none T, err error) {
	pauses := pace.Backoff{First: FirstPause, Max: LongestPause}
	began := time.Now()
	pause := pauses.Next()
	usual := t.client.overdue(t.r)
	limit := max(tryTime, 2*usual) + time.Duration(t.r.size)*timePerByte
	for {
		if ctx.Err() != nil {
			return none, withCause(ctx, err)
		}
		wait := usual
		if t.first != nil {
			wait *= 2
		}
		t.start(ctx)
		wait += t.client.backoff()
		untilExpiry := limit - time.Since(t.first.began)
		ended, failure := t.await(ctx, min(wait, untilExpiry))
		if failure == nil {
			t.client.succeeded(t.r, usual, time.Since(ended.began))
			return ended.value, nil
		}
		if ctx.Err() != nil {
			return none, withCause(ctx, err)
		}
		err = failure
		expired := t.first != nil && time.Since(t.first.began) >= limit
		if expired {
			t.drop(t.first)
			limit *= 2
		}
		if Permanent(err) {
			return none, err
		}
		mayGiveUp := t.first == nil || expired // Otherwise a try is still within its time limit.
		if mayGiveUp && time.Since(began)+pause > t.client.retryLimit(t.r.Method) {
			return none, err
		}
		if t.count >= ReportAfter && t.client.failing != nil {
			t.client.failing(t.r.describe(err))
		}
		if ended != nil && t.first == nil {
			_ = pace.Rest(ctx, pause/2+rand.N(pause/2+1)) // The jitter spreads the retries of parallel calls.
			pause = pauses.Next()
		}
	}
}

// withCause returns the reason why ctx is done, together with the error of the last try, if any.
func withCause(ctx context.Context, last error) error {
	if last == nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %w", last, context.Cause(ctx))
}

// start starts a new try. If two tries are already running, it cancels the second of them.
func (t *tries[T]) start(ctx context.Context) {
	next := &try[T]{began: time.Now()}
	ctx, next.cancel = context.WithCancel(ctx)
	t.client.Running.Add(1)
	next.done = async.Call("the target", func() (err error) {
		defer t.client.Running.Add(-1)
		next.value, err = t.fn(ctx)
		return err
	})
	t.count++
	if t.first == nil {
		t.first = next
		return
	}
	if t.second != nil {
		t.drop(t.second)
	}
	t.second = next
	t.r.overlapped = true
}

// await waits for the running tries. It returns the first try that succeeds or fails with a
// permanent error (see Permanent). If all tries fail with other errors, it returns the one that
// failed last. If the duration wait passes or ctx is done before that, it returns a nil try and an
// error.
func (t *tries[T]) await(ctx context.Context, wait time.Duration) (ended *try[T], err error) {
	overdue := time.After(wait)
	for {
		select {
		case err = <-t.first.result():
			ended = t.first
		case err = <-t.second.result():
			ended = t.second
		case <-overdue:
			return nil, fmt.Errorf("no response after %v: %w", time.Since(t.first.began).Round(time.Second), context.DeadlineExceeded)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		t.drop(ended)
		if err == nil || t.first == nil || Permanent(err) {
			return ended, err
		}
	}
}

// drop cancels and forgets a try.
func (t *tries[T]) drop(one *try[T]) {
	one.cancel()
	if one == t.first {
		t.first = t.second
	}
	t.second = nil
}

// stop cancels the remaining tries, and waits briefly for each to return. It waits for a write even
// if ctx was canceled, because a write that is left running could undo the caller's next one. It
// does not wait if ctx has timed out. It reports whether one of the tries succeeded after all.
func (t *tries[T]) stop(ctx context.Context) (succeeded bool) {
	if t.r.writes() && errors.Is(ctx.Err(), context.Canceled) {
		ctx = context.WithoutCancel(ctx)
	}
	for t.first != nil {
		done := t.first.done
		t.drop(t.first)
		select {
		case err := <-done:
			succeeded = succeeded || err == nil
		case <-time.After(overdueAfter / 10):
		case <-ctx.Done():
		}
	}
	return succeeded
}

// A requestClass identifies requests that take about equally long. It is the key of Client.slow,
// which records how long slow requests are expected to take.
type requestClass struct {
	method string
	class  any
}

// overdue returns how long a request may take before a second try starts.
func (c *Client) overdue(r *Request) time.Duration {
	least := overdueAfter + time.Duration(r.size)*timePerByte
	if learned, ok := c.slow.Load(requestClass{r.Method, r.class}); ok {
		return max(least, learned.(time.Duration))
	}
	return least
}

// succeeded records how long a successful request took, so that overdue allows similar requests
// more time. Otherwise a slow target would receive every request twice. allowed is the time that
// overdue allowed this request. The next request gets at most twice as long, because this one may
// have been slow only because of an outage.
func (c *Client) succeeded(r *Request, allowed, took time.Duration) {
	c.worked.Store(r.Method, true)
	if key := (requestClass{r.Method, r.class}); 2*took > overdueAfter {
		c.slow.Store(key, 2*min(took, allowed))
	} else {
		c.slow.Delete(key)
	}
}

// backoff returns an extra delay before a second try starts. The delay grows with the number of
// running tries. If a target ignores cancellation, each try that hangs leaks a goroutine, and the
// delay limits those to a few hundred a day.
func (c *Client) backoff() time.Duration {
	n := time.Duration(c.Running.Load())
	return n * n * time.Millisecond
}

// retryLimit returns how long a call of a method is retried.
func (c *Client) retryLimit(method string) time.Duration {
	if _, ok := c.worked.Load(method); ok {
		return retryLimit
	}
	return c.Doubt
}
