package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// eachRequest runs a test for each kind of request, on a fake clock. All have worked once.
func eachRequest(t *testing.T, test func(t *testing.T, b *fakestore.Bucket, c *continuous.Client, do func() error)) {
	for name, do := range map[string]func(context.Context, *continuous.Client) error{
		"put":    func(ctx context.Context, c *continuous.Client) error { return c.Put(ctx, "a", []byte("b")) },
		"get":    func(ctx context.Context, c *continuous.Client) error { _, err := c.Get(ctx, "a", 1); return err },
		"list":   func(ctx context.Context, c *continuous.Client) error { _, err := c.List(ctx, ""); return err },
		"delete": func(ctx context.Context, c *continuous.Client) error { return c.Delete(ctx, "b") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &fakestore.Bucket{}
				c := continuous.NewClient(b)
				require.NoError(t, b.Put(t.Context(), "a", []byte("b")))
				require.NoError(t, do(t.Context(), c))
				test(t, b, c, func() error { return do(t.Context(), c) })
			})
		})
	}
}

// hangUntil returns a hook that never answers the requests that begin before a time.
func hangUntil(end time.Time) fakestore.Hook {
	return func(ctx context.Context, _, _ string) error {
		if time.Now().Before(end) {
			return fakestore.Hang(ctx)
		}
		return nil
	}
}

func TestCall_Hangs(t *testing.T) {
	eachRequest(t, func(t *testing.T, b *fakestore.Bucket, c *continuous.Client, do func() error) {
		for _, outage := range []time.Duration{time.Millisecond, time.Minute, 9 * time.Minute, time.Millisecond} {
			end := time.Now().Add(outage)
			b.SetHook(hangUntil(end))
			require.NoError(t, do())
			assert.Less(t, time.Since(end), 7*time.Second, "after an outage of %v", outage)
			synctest.Wait() // The canceled tries end in their own goroutines.
			assert.Zero(t, c.Running.Load())
		}
	})
}

// TestCall_IgnoresContext checks that tries which never return neither block later ones nor pile up
// at a constant rate.
func TestCall_IgnoresContext(t *testing.T) {
	eachRequest(t, func(t *testing.T, b *fakestore.Bucket, c *continuous.Client, do func() error) {
		never := make(chan struct{})
		defer close(never)
		b.SetHook(func(context.Context, string, string) error { <-never; return fakestore.ErrTransient })
		for end := time.Now().Add(24 * time.Hour); time.Now().Before(end); {
			require.ErrorIs(t, do(), context.DeadlineExceeded)
		}
		assert.Less(t, c.Running.Load(), int64(1000))
		b.SetHook(nil)
		began := time.Now()
		require.NoError(t, do())
		assert.Zero(t, time.Since(began))
	})
}

func TestCall_Slow(t *testing.T) {
	eachRequest(t, func(t *testing.T, b *fakestore.Bucket, _ *continuous.Client, do func() error) {
		b.Latency = 100 * time.Second
		for range 8 {
			require.NoError(t, do())
		}
		assert.Equal(t, 1, b.During(func() { require.NoError(t, do()) }).Requests(), "the client has adapted")
		b.Latency = 7 * time.Minute
		require.NoError(t, do())
	})
}

func TestCall_FinalErrors(t *testing.T) {
	eachRequest(t, func(t *testing.T, b *fakestore.Bucket, _ *continuous.Client, do func() error) {
		for _, err := range []error{fs.ErrPermission, fs.ErrInvalid, engine.ErrLost} {
			b.SetHook(fakestore.Refuse("", fmt.Errorf("wrapped: %w", err)))
			assert.Equal(t, 1, b.During(func() { assert.ErrorIs(t, do(), err) }).Requests())
		}
	})
	_, err := List(t.Context(), nil)
	require.ErrorContains(t, err, "no target")
}

func TestPut_LimitGrowsWithSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakestore.Bucket{Rate: 1 << 20}
		used := b.During(func() { require.NoError(t, continuous.NewClient(b).Put(t.Context(), "a", make([]byte, 8<<20))) })
		assert.Equal(t, 1, used.Requests())
	})
}

// tearing is a target whose canceled Put leaves half of the object.
type tearing struct{ *fakestore.Bucket }

func (t tearing) Put(ctx context.Context, name string, data []byte) error {
	err := t.Bucket.Put(ctx, name, data)
	if err != nil {
		err = errors.Join(err, t.Memory.Put(ctx, name, data[:len(data)/2]))
	}
	return err
}

func TestPut_CanceledTryTearsObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakestore.Bucket{Latency: 5 * time.Second}
		data := bytes.Repeat([]byte("x"), 100)
		require.NoError(t, continuous.NewClient(tearing{b}).Put(t.Context(), "a", data))
		time.Sleep(time.Minute)
		assert.Equal(t, data, b.Objects["a"])
	})
}

func bucketWith(objects int) *fakestore.Bucket {
	b := &fakestore.Bucket{}
	b.Objects = map[string][]byte{}
	for i := range objects {
		b.Objects[fmt.Sprint(i)] = nil
	}
	return b
}

// TestList_Pages checks that a page that fails or hangs is the only one to be requested again.
func TestList_Pages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := bucketWith(5*fakestore.PageSize + 1)
		var requests atomic.Int64
		b.SetHook(func(ctx context.Context, _, _ string) error {
			switch requests.Add(1) {
			case 3:
				return fakestore.ErrTransient
			case 6:
				return fakestore.Hang(ctx)
			}
			return nil
		})
		names, err := continuous.NewClient(b).List(t.Context(), "")
		require.NoError(t, err)
		assert.Equal(t, b.Names(""), names)
		assert.EqualValues(t, 6+2, requests.Load())
	})
}

func TestList_Long(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := bucketWith(10 * fakestore.PageSize)
		b.Latency = 100 * time.Second
		names, err := continuous.NewClient(b).List(t.Context(), "")
		require.NoError(t, err)
		assert.Len(t, names, 10*fakestore.PageSize)
	})
}

// badPages is a target whose ListPage always returns the same token.
type badPages struct{ Target }

func (b badPages) ListPage(context.Context, string, string) ([]string, string, error) {
	return nil, "same", nil
}

func TestList_BadPages(t *testing.T) {
	_, err := continuous.NewClient(badPages{bucketWith(1)}).List(t.Context(), "")
	assert.ErrorContains(t, err, "same token")
}
