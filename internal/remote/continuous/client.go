package continuous

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/async"
)

// A Target stores objects by name. It has those methods of backup.Target that need no lease.
type Target interface {
	Put(ctx context.Context, name string, data []byte) error
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error)
	Delete(ctx context.Context, name string) error
}

// maxReads is how many times an object is read before it is considered corrupt.
const maxReads = 3

// A Client makes the requests to a Target, and retries them; see Call.
type Client struct {
	Target  Target
	Doubt   time.Duration // how long a method that has never succeeded is retried
	worked  *sync.Map     // the methods that have succeeded
	slow    *sync.Map     // when a request is overdue, by requestClass; only for slow classes
	Running *atomic.Int64 // tries that have not returned, including canceled ones
	failing func(error)   // if set, it receives the errors of a call that keeps failing
	OnLost  func(error)   // if set, it receives the errors that match engine.ErrLost
}

// NewClient returns a client for t.
func NewClient(t Target) *Client {
	return &Client{Target: t, Doubt: doubt, worked: new(sync.Map), slow: new(sync.Map), Running: new(atomic.Int64)}
}

// OnFailure returns a copy of the client that reports the errors of a repeatedly failing request to
// failing, which may be nil.
func (c *Client) OnFailure(failing func(error)) *Client {
	d := *c
	d.failing = failing
	return &d
}

// sizeClass groups sizes by their order of magnitude, so that the duration of a request can be
// compared with requests of a similar size.
func sizeClass(size int64) int { return bits.Len64(uint64(size)) / 4 }

// Put stores an object. If several attempts were running at the same time, it reads the object back
// to verify it, because a canceled attempt may have overwritten the complete object with an
// incomplete one.
func (c *Client) Put(ctx context.Context, name string, data []byte) error {
	size := int64(len(data))
	for try := 1; ; try++ {
		r := Request{Method: "put", Name: name, size: len(data), class: sizeClass(size)}
		_, err := Call(ctx, c, &r, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.Target.Put(ctx, name, data) })
		if err != nil || !r.overlapped {
			return err
		}
		b, err := c.Get(ctx, name, size)
		if err == nil && !bytes.Equal(b, data) {
			err = r.describe(ErrIncomplete)
		}
		if !IsMissing(err) || try == maxReads {
			return err
		}
	}
}

// Get reads an object of at most limit bytes.
func (c *Client) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	return Call(ctx, c, &Request{Method: "get", Name: name, class: sizeClass(limit)}, func(ctx context.Context) ([]byte, error) {
		r, err := c.Target.Get(ctx, name)
		if err != nil {
			return nil, err
		}
		if r == nil {
			return nil, errors.New("the target's Get method returned neither an object nor an error")
		}
		b, err := io.ReadAll(io.LimitReader(r, limit+1))
		if err = errors.Join(err, r.Close()); err == nil && int64(len(b)) > limit {
			err = fmt.Errorf("%w: the object is longer than %d bytes", engine.ErrCorrupt, limit)
		}
		return b, err
	})
}

// Read reads an object of at most limit bytes and passes it to check. If the object appears to be
// corrupt, Read tries again, up to maxReads times in all.
func (c *Client) Read(ctx context.Context, name string, limit int64, check func(b []byte) error) error {
	for try := 1; ; try++ {
		b, err := c.Get(ctx, name, limit)
		if err == nil {
			if err = check(b); err != nil {
				err = fmt.Errorf("%s: %w", name, err)
			}
		}
		if err == nil || try == maxReads || !errors.Is(err, engine.ErrCorrupt) || ctx.Err() != nil {
			return err
		}
		_ = pace.Rest(ctx, time.Duration(try)*FirstPause)
	}
}

// List returns the names that begin with prefix. Each page has its own time limit and retries.
func (c *Client) List(ctx context.Context, prefix string) ([]string, error) {
	return ListPages(prefix, func(token string) (Page, error) {
		return Call(ctx, c, &Request{Method: "list", Name: prefix}, func(ctx context.Context) (p Page, err error) {
			p.Names, p.Next, err = c.Target.ListPage(ctx, prefix, token)
			return p, err
		})
	})
}

// A Page is the result of a Target's ListPage.
type Page struct {
	Names []string
	Next  string
}

// ListPages returns the names on all pages of the listing of prefix, which fetch returns by token.
func ListPages(prefix string, fetch func(token string) (Page, error)) (names []string, _ error) {
	var token string
	seen := map[string]bool{}
	for !seen[token] {
		seen[token] = true
		p, err := fetch(token)
		if err != nil {
			return nil, err
		}
		names = append(names, p.Names...)
		token = p.Next
		if token == "" {
			return names, nil
		}
	}
	return nil, fmt.Errorf("list %s: the target's ListPage returned the same token twice, so the list would never end", prefix)
}

// Delete removes an object.
func (c *Client) Delete(ctx context.Context, name string) error {
	_, err := Call(ctx, c, &Request{Method: "delete", Name: name}, func(ctx context.Context) (struct{}, error) { return struct{}{}, c.Target.Delete(ctx, name) })
	return err
}

// Expect tells a target that has an Expect method how many objects will be read; see
// backup.Target.
func (c *Client) Expect(ctx context.Context, objects int) error {
	to, ok := c.Target.(interface{ Expect(objects int) })
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tryTime)
	defer cancel()
	select {
	case err := <-async.Call("the target's Expect", func() error { to.Expect(objects); return nil }):
		return err
	case <-ctx.Done():
		return fmt.Errorf("the target's Expect method did not return in time: %w", context.Cause(ctx))
	}
}

// IsMissing reports whether err means that part of a backup is missing or corrupt.
func IsMissing(err error) bool {
	return errors.Is(err, engine.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)
}

// UnlessMissing returns err, or nil if it means that an object is missing or corrupt.
func UnlessMissing(err error) error {
	if IsMissing(err) {
		return nil
	}
	return err
}

// IsUnreadable reports whether err means that reading an object again is pointless: it is missing,
// corrupt or in a newer format, or the target refuses the request. Any other error, such as an
// outage, may pass, so the caller must not act as if the object were missing.
func IsUnreadable(err error) bool { return Permanent(err) || errors.Is(err, engine.ErrNewer) }

// Concurrency is the number of objects that are stored, read or deleted at the same time.
const Concurrency = 8
