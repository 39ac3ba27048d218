package mirrors

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var errStore = errors.New("the store fails")

// fakeStore is a Store that calls before in each method.
type fakeStore struct {
	mu     sync.Mutex
	values map[string]string
	before func(method, name string) error
}

func newFakeStore() *fakeStore {
	return &fakeStore{values: map[string]string{}, before: func(string, string) error { return nil }}
}

func (s *fakeStore) Put(_ context.Context, name string, value []byte) error {
	if err := s.before("Put", name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[name] = string(value)
	return nil
}

func (s *fakeStore) Get(_ context.Context, name string) ([]byte, error) {
	if err := s.before("Get", name); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := s.values[name]; ok {
		return []byte(v), nil
	}
	return nil, fs.ErrNotExist
}

func (s *fakeStore) Delete(_ context.Context, name string) error {
	if err := s.before("Delete", name); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, name)
	return nil
}

// TestQueue_Random puts and removes values while the store randomly fails, panics, calls
// runtime.Goexit or is slow. In the end the store must contain the latest value for each name. Get
// always returns the latest value, unless the store fails.
func TestQueue_Random(t *testing.T) {
	for seed := range long.Seeds(t, 20) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			inStore := rand.New(rand.NewPCG(seed, 1))
			s := newFakeStore()
			told := 0
			o := newQueue(s, func(error) { told++ })
			defer o.End()
			var well atomic.Bool
			s.before = func(method, _ string) error {
				if method == "Get" || well.Load() {
					return nil
				}
				switch n := inStore.IntN(20); {
				case n == 0:
					panic("in the store")
				case n == 1:
					runtime.Goexit()
				case n == 2:
					return errStore
				case n < 6:
					time.Sleep(time.Duration(inStore.IntN(2000)) * time.Millisecond)
				}
				return nil
			}
			want := map[string]string{}
			for i := range 300 {
				name := fmt.Sprint(r.IntN(8))
				if r.IntN(4) == 0 {
					delete(want, name)
					require.NoError(t, o.Remove(name))
				} else {
					want[name] = fmt.Sprint(i)
					o.Put(name, []byte(want[name]))
				}
				if r.IntN(5) == 0 {
					time.Sleep(time.Duration(r.IntN(5000)) * time.Millisecond)
				}
				got, err := o.Get(t.Context(), name)
				if want[name] == "" {
					require.ErrorIs(t, err, fs.ErrNotExist, "seed %d", seed)
				} else if c := o.Counts(); c.Dropped == 0 {
					require.NoError(t, err)
					require.Equal(t, want[name], string(got), "seed %d", seed)
				}
			}
			well.Store(true)
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			c := o.Counts()
			require.Zero(t, c.Waiting)
			require.NoError(t, c.Err)
			if c.Dropped == 0 {
				require.Equal(t, want, s.values, "seed %d", seed)
			}
			require.Equal(t, c.Failed > 0, told > 0)
		})
	}
}

// TestQueue_Bounded blocks the store, and checks that a new value replaces the queued one with the
// same name, that at most mostBytes are queued, and that the oldest values are dropped. A removal
// is carried out even if the value that followed it was dropped.
func TestQueue_Bounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeStore()
		gate := make(chan struct{})
		s.before = func(string, string) error { <-gate; return nil }
		o := newQueue(s, func(error) {})
		o.most = 100
		o.Put("first", []byte("x"))
		synctest.Wait()
		for i := range 1000 {
			o.Put("one", fmt.Appendf(nil, "%d", i))
		}
		require.Equal(t, 2, o.Counts().Waiting)
		s.values["old"] = "of an earlier life"
		require.NoError(t, o.Remove("old"))
		big := make([]byte, mostBytes/4)
		for _, name := range []string{"old", "a", "b", "c", "d", "e"} {
			o.Put(name, big)
		}
		c := o.Counts()
		assert.EqualValues(t, 3, c.Dropped, "one, old and a")
		assert.Equal(t, 1+1+4, c.Waiting)
		assert.LessOrEqual(t, o.bytes, int64(mostBytes))
		for i := 0; o.removals.Len() < o.most; i++ {
			require.NoError(t, o.Remove(fmt.Sprint(i)))
		}
		require.ErrorIs(t, o.Remove("one more"), ErrFull)
		close(gate)
		require.Zero(t, o.Flush(t.Context()))
		assert.NotContains(t, s.values, "old")
		assert.Len(t, s.values, 5)
	})
}

// TestQueue_Blocked checks that no caller waits indefinitely for a store that hangs, and that the
// number of abandoned calls to the store is bounded.
func TestQueue_Blocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeStore()
		gate := make(chan struct{})
		s.before = func(string, string) error { <-gate; return nil }
		o := newQueue(s, func(error) {})
		o.Put("a", []byte("x"))
		began := time.Now()
		require.Equal(t, 1, o.Flush(t.Context()))
		require.Equal(t, flushWait, time.Since(began))
		require.NoError(t, o.Counts().Err, "it may just be slow")
		for range maxGets {
			_, err := o.Get(t.Context(), "b")
			require.ErrorContains(t, err, "Get has not returned for 5s")
		}
		began = time.Now()
		_, err := o.Get(t.Context(), "b")
		require.ErrorContains(t, err, "8 calls to Get have not returned")
		require.Zero(t, time.Since(began))
		require.ErrorContains(t, o.Counts().Err, "has not returned")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.False(t, o.Await(ctx, "a"))
		o.End()
		close(gate)
		synctest.Wait()
		_, err = o.Get(t.Context(), "a")
		require.NoError(t, err)
	})
}

// TestQueue_Refused checks that a value that the store rejects is dropped after a few attempts,
// and that the other values are stored.
func TestQueue_Refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeStore()
		s.before = func(_, name string) error {
			if name == "too large" {
				return errStore
			}
			return nil
		}
		var told []error
		o := newQueue(s, func(err error) { told = append(told, err) })
		defer o.End()
		o.Put("too large", []byte("x"))
		o.Put("a", []byte("y"))
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		assert.Equal(t, map[string]string{"a": "y"}, s.values)
		c := o.Counts()
		assert.Equal(t, []int64{0, 1, maxTries, 1}, []int64{int64(c.Waiting), c.Stored, c.Failed, c.Dropped})
		assert.NotEmpty(t, told)
	})
}
