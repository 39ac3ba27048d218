package backup

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// TestClient_TriesAgain checks that each call is retried until it succeeds, its ctx is done, or its
// error is permanent.
func TestClient_TriesAgain(t *testing.T) {
	calls := map[string]func(ctx context.Context, c *continuous.Client) error{
		"put":    func(ctx context.Context, c *continuous.Client) error { return c.Put(ctx, "a", []byte("b")) },
		"get":    func(ctx context.Context, c *continuous.Client) error { _, err := c.Get(ctx, "a", 1); return err },
		"list":   func(ctx context.Context, c *continuous.Client) error { _, err := c.List(ctx, ""); return err },
		"delete": func(ctx context.Context, c *continuous.Client) error { return c.Delete(ctx, "a") },
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				target := &fakestore.Memory{Objects: map[string][]byte{"a": nil}, Puts: map[string]int{}}
				var tries atomic.Int64 // an abandoned call may still be running
				refuse := func(times int, err error) {
					tries.Store(0)
					target.SetFault(func(n int, _, _ string, b []byte) ([]byte, error) {
						tries.Store(int64(n))
						if n <= times {
							return nil, err
						}
						return b, nil
					})
				}
				var told error
				c := continuous.NewClient(target).OnFailure(func(err error) { told = err })
				refuse(continuous.ReportAfter, fakestore.ErrTransient)
				require.NoError(t, call(t.Context(), c))
				assert.EqualValues(t, continuous.ReportAfter+1, tries.Load())
				assert.ErrorIs(t, told, fakestore.ErrTransient, "a call that keeps failing is reported while it is retried")

				refuse(1, fmt.Errorf("403: %w", fs.ErrPermission))
				assert.ErrorIs(t, call(t.Context(), c), fs.ErrPermission)
				assert.EqualValues(t, 1, tries.Load())

				refuse(1<<30, fakestore.ErrTransient)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
				defer cancel()
				err := call(ctx, c)
				assert.ErrorIs(t, err, context.DeadlineExceeded)

				never := continuous.NewClient(target)
				never.Doubt = 5 * time.Millisecond
				assert.ErrorIs(t, call(t.Context(), never), fakestore.ErrTransient, "it has never worked: the settings may be wrong")
			})
		})
	}
}

// TestStoreChunks_Interrupted checks that an interrupted full copy resumes where it stopped. The
// next process reads the existing chunks, and stores only the incomplete ones again.
func TestStoreChunks_Interrupted(t *testing.T) {
	target := &fakestore.Memory{}
	file := make([]byte, 60*continuous.MinChunk)
	for i := range file {
		file[i] = byte(1 + i/continuous.MinChunk)
	}
	store := func(c *copier) error {
		_, _, err := storeFile(t, c, file)
		return err
	}
	refuseFrom := func(put int) {
		puts := 0
		target.SetFault(func(_ int, what, _ string, b []byte) ([]byte, error) {
			target.Lock()
			defer target.Unlock()
			if what == "put" {
				puts++
			}
			if what == "put" && puts >= put {
				return nil, fs.ErrPermission
			}
			return b, nil
		})
	}
	c := copierTo(target)
	for _, from := range []int{20, 20, 1} {
		refuseFrom(from)
		require.ErrorIs(t, store(c), fs.ErrPermission)
		require.Eventually(t, func() bool { return c.client.Running.Load() == 0 }, time.Minute, time.Millisecond, "abandoned calls may still store chunks")
	}
	reads := 0
	target.SetFault(func(_ int, what, _ string, b []byte) ([]byte, error) {
		target.Lock()
		defer target.Unlock()
		if what == "get" {
			reads++
		}
		return b, nil
	})
	require.NoError(t, store(c))
	assert.LessOrEqual(t, reads, 4, "the process knows what it has stored")

	var half string
	var again int
	for name := range target.Objects {
		again += target.Puts[name] - 1
		half = name
	}
	assert.LessOrEqual(t, again, 3*continuous.Concurrency, "only chunks that were in flight when another one was rejected may be stored again")
	puts := maps.Clone(target.Puts)
	target.Objects[half] = target.Objects[half][:10]
	require.NoError(t, store(copierTo(target)))
	for name, b := range target.Objects {
		assert.Greater(t, len(b), 10)
		want := puts[name]
		if name == half {
			want++
		}
		assert.Equal(t, want, target.Puts[name])
	}
}

// TestReadChunks lists several pages, some of which fail.
func TestReadChunks(t *testing.T) {
	target := &fakestore.Memory{Objects: map[string][]byte{"generations/x": nil, continuous.ChunksIn + "foreign": nil}}
	want := map[string]bool{}
	for i := range 2*fakestore.PageSize + 1 {
		name := continuous.ChunkName([32]byte{byte(i), byte(i >> 8)})
		target.Objects[name], want[name] = nil, true
	}
	target.SetFault(func(n int, _, _ string, b []byte) ([]byte, error) {
		if n == 2 {
			return nil, fakestore.ErrTransient
		}
		return b, nil
	})
	there, err := continuous.ReadChunks(t.Context(), continuous.NewClient(target))
	require.NoError(t, err)
	assert.Equal(t, want, there)
}
