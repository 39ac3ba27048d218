package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/async"
)

// The limits of a client.
const (
	callTime = 2 * time.Minute // after which a try counts as failed
	maxCalls = 32              // calls that are running, those included that nobody waits for any more
	maxReads = 3               // of an object that is not what was written

	longestPause = 10 * time.Second // between two tries
	tellAfter    = 5                // tries

	// How long a call is tried again. A method that has never worked may be refused for ever: the settings are wrong, or a permission is missing.
	patience = 10 * time.Minute
	doubt    = 15 * time.Second
)

// firstPause is the one after the first try. Tests make it shorter.
var firstPause = 100 * time.Millisecond

// client calls a Target, which is code of the program: each try runs in a goroutine of its own, so that it may
// block, panic or end its goroutine. A call that failed is tried again until its ctx ends, or the client's patience.
type client struct {
	to      Target
	calls   chan struct{} // has a value for each running try
	time    time.Duration
	doubt   time.Duration
	worked  *sync.Map     // has the methods that have worked
	left    *atomic.Int64 // tries that nobody waits for any more
	failing func(error)   // is told why a call fails, if it does for more than a moment; may be nil
}

func newClient(t Target) *client {
	return &client{to: t, calls: make(chan struct{}, maxCalls), time: callTime, doubt: doubt, worked: new(sync.Map), left: new(atomic.Int64)}
}

// telling returns the client with another function for failing.
func (c *client) telling(failing func(error)) *client {
	d := *c
	d.failing = failing
	return &d
}

// final reports whether an error will be the same at the next try.
func final(err error) bool {
	for _, e := range []error{fs.ErrNotExist, fs.ErrPermission, errors.ErrUnsupported, engine.ErrCorrupt, errNoTarget} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

var errNoTarget = errors.New("backup: there is no target")

// call makes a call, and tries it again.
func call[T any](ctx context.Context, c *client, what, name string, fn func(ctx context.Context) (T, error)) (T, error) {
	began := time.Now()
	for try, pause := 1, firstPause; ; try, pause = try+1, min(2*pause, longestPause) {
		value, err := callOnce(ctx, c, what, name, fn)
		if err == nil {
			c.worked.Store(what, true)
			return value, nil
		}
		most := c.doubt
		if _, ok := c.worked.Load(what); ok {
			most = max(most, patience)
		}
		if ended := context.Cause(ctx); ended != nil && errors.Is(err, ended) || final(err) || time.Since(began)+pause > most {
			return value, err
		}
		if try >= tellAfter && c.failing != nil && ctx.Err() == nil {
			c.failing(err)
		}
		select {
		case <-time.After(pause/2 + rand.N(pause/2+1)): // not all at the same moment
		case <-ctx.Done():
			return value, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// callOnce makes one try. Nobody waits for it after ctx has ended, or after c.time.
func callOnce[T any](ctx context.Context, c *client, what, name string, fn func(ctx context.Context) (T, error)) (T, error) {
	var none, value T
	if c.to == nil {
		return none, errNoTarget
	}
	ctx, cancel := context.WithTimeout(ctx, c.time)
	defer cancel()
	select {
	case c.calls <- struct{}{}:
	case <-ctx.Done():
		return none, fmt.Errorf("%s %s: earlier calls of the target do not end: %w", what, name, context.Cause(ctx))
	}
	done := async.Call("the target", func() (err error) {
		defer func() { <-c.calls }()
		value, err = fn(ctx)
		return err
	})
	select {
	case err := <-done:
		if err != nil {
			return value, fmt.Errorf("%s %s: %w", what, name, err)
		}
		return value, nil
	case <-ctx.Done():
		c.left.Add(1)
		return none, fmt.Errorf("%s %s: %w", what, name, context.Cause(ctx))
	}
}

func (c *client) put(ctx context.Context, name string, data []byte) error {
	_, err := call(ctx, c, "put", name, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.to.Put(ctx, name, data) })
	return err
}

// get reads an object of at most limit bytes.
func (c *client) get(ctx context.Context, name string, limit int64) ([]byte, error) {
	return call(ctx, c, "get", name, func(ctx context.Context) ([]byte, error) {
		r, err := c.to.Get(ctx, name)
		if err != nil {
			return nil, err
		}
		if r == nil {
			return nil, errors.New("the target returned neither an object nor an error")
		}
		b, err := io.ReadAll(io.LimitReader(r, limit+1))
		if err = errors.Join(err, r.Close()); err == nil && int64(len(b)) > limit {
			err = fmt.Errorf("%w: it is longer than %d bytes", engine.ErrCorrupt, limit)
		}
		return b, err
	})
}

// read reads an object of at most limit bytes that check accepts. It reads it again if it is something else than was stored.
func (c *client) read(ctx context.Context, name string, limit int64, check func(b []byte) error) error {
	for try := 1; ; try++ {
		b, err := c.get(ctx, name, limit)
		if err == nil {
			if err = check(b); err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
		}
		if err == nil || try == maxReads || !errors.Is(err, engine.ErrCorrupt) || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(time.Duration(try) * firstPause):
		case <-ctx.Done():
		}
	}
}

func (c *client) list(ctx context.Context, prefix string) ([]string, error) {
	return call(ctx, c, "list", prefix, func(ctx context.Context) ([]string, error) { return c.to.List(ctx, prefix) })
}

func (c *client) delete(ctx context.Context, name string) error {
	_, err := call(ctx, c, "delete", name, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.to.Delete(ctx, name) })
	return err
}

// expect tells a target with a method Expect how many objects will be read: see [Target].
func (c *client) expect(ctx context.Context, objects int) error {
	to, ok := c.to.(interface{ Expect(objects int) })
	if !ok {
		return nil
	}
	_, err := callOnce(ctx, c, "expect", "objects", func(context.Context) (struct{}, error) { to.Expect(objects); return struct{}{}, nil })
	return err
}
