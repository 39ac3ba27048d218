package fakestore

import (
	"context"
	"io"
	"strings"
	"sync"
	"time"
)

// Bucket is a simulated object store for tests that use the clock of testing/synctest. It adds
// latency, hooks and metering to Memory.
type Bucket struct {
	Memory
	Latency time.Duration // of each request
	Rate    int           // bytes per second of each upload and download; 0 is unlimited

	mu   sync.Mutex
	hook Hook
	used Usage
}

// A Hook runs before each request, and may delay or reject it. method is PUT, GET, LIST or DELETE.
type Hook func(ctx context.Context, method, name string) error

// Usage counts requests, including failed ones, and the bytes of objects.
type Usage struct {
	Put, Get, List, Delete int
	Up, Down               int
	LogPut, LogUp          int // the shares of Put and Up that are segments of the log
}

// Requests returns the number of requests of all methods.
func (u Usage) Requests() int { return u.Put + u.Get + u.List + u.Delete }

// Sleep waits for d, or until ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Hang never answers a request.
func Hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// Refuse returns a hook that fails all requests of a method, or of every method if it is "".
func Refuse(method string, err error) Hook {
	return func(_ context.Context, m, _ string) error {
		if method == "" || m == method {
			return err
		}
		return nil
	}
}

// SetHook replaces the hook. nil removes it.
func (b *Bucket) SetHook(h Hook) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hook = h
}

// During returns the usage while fn runs.
func (b *Bucket) During(fn func()) (u Usage) {
	b.meter(func(used *Usage) { *used = Usage{} })
	fn()
	b.meter(func(used *Usage) { u = *used })
	return u
}

// Names returns the sorted names that contain text, without making a request.
func (b *Bucket) Names(text string) (names []string) {
	for page := b.page("", ""); len(page) > 0; page = b.page("", page[len(page)-1]) {
		for _, name := range page {
			if strings.Contains(name, text) {
				names = append(names, name)
			}
		}
	}
	return names
}

func (b *Bucket) meter(count func(*Usage)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	count(&b.used)
}

func (b *Bucket) request(ctx context.Context, method, name string, size int, count func(*Usage)) error {
	b.mu.Lock()
	count(&b.used)
	hook := b.hook
	b.mu.Unlock()
	if hook != nil {
		if err := hook(ctx, method, name); err != nil {
			return err
		}
	}
	return Sleep(ctx, b.Latency+b.transfer(size))
}

func (b *Bucket) transfer(size int) time.Duration {
	if b.Rate == 0 {
		return 0
	}
	return time.Duration(size) * time.Second / time.Duration(b.Rate)
}

// Put implements backup.Target.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	err := b.request(ctx, "PUT", name, len(data), func(u *Usage) {
		u.Put, u.Up = u.Put+1, u.Up+len(data)
		if strings.Contains(name, "/log/") {
			u.LogPut, u.LogUp = u.LogPut+1, u.LogUp+len(data)
		}
	})
	if err != nil {
		return err
	}
	return b.Memory.Put(ctx, name, data)
}

// Get implements backup.Target.
func (b *Bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	b.Lock()
	size := len(b.Objects[name])
	b.Unlock()
	if err := b.request(ctx, "GET", name, size, func(u *Usage) { u.Get, u.Down = u.Get+1, u.Down+size }); err != nil {
		return nil, err
	}
	return b.Memory.Get(ctx, name)
}

// ListPage implements backup.Target.
func (b *Bucket) ListPage(ctx context.Context, prefix, token string) (names []string, next string, err error) {
	if err := b.request(ctx, "LIST", prefix, 0, func(u *Usage) { u.List++ }); err != nil {
		return nil, "", err
	}
	if names = b.page(prefix, token); len(names) == PageSize {
		next = names[PageSize-1]
	}
	return names, next, nil
}

// Delete implements backup.Target.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	if err := b.request(ctx, "DELETE", name, 0, func(u *Usage) { u.Delete++ }); err != nil {
		return err
	}
	return b.Memory.Delete(ctx, name)
}
