//go:build slow

package keep_test

import (
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

type poll struct {
	mu    sync.RWMutex
	votes atomic.Int64
}

// Atomic fields change under a read lock, so a save can overtake one that has read the game
// earlier. Here the earlier save meets a conflict, and is overtaken in the pause before its retry.
func TestSave_OvertakenUnderAReadLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var conflict atomic.Bool
		eng := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if conflict.Swap(false) {
				w := c.Steps[0].Writes[0]
				c.Out[0].Err = &engine.Conflict{Machine: w.Machine, Want: w.Expect, Have: w.Expect + 1}
				return nil
			}
			return c.Run()
		}})
		s, p := register(t, open(t, "polls", &savepoint.Options{Engine: eng, Shared: true}), keep.Kind[poll]{Name: "poll"}), new(poll)
		save(t, s, "p", p)
		conflict.Store(true)
		p.votes.Add(1)
		var slow sync.WaitGroup
		slow.Go(func() { must(s.Save(t.Context(), "p", p)) })
		synctest.Wait()

		p.votes.Add(1)
		save(t, s, "p", p)
		slow.Wait()
		require.EqualValues(t, 2, load(t, s, "p").votes.Load())
	})
}

// privateField returns a pointer to the unexported field at a path from the pointer p. A test file
// in package keep could name such fields, but go test would then compile keep and cli again.
func privateField(t *testing.T, p any, path ...string) any {
	t.Helper()
	v := reflect.ValueOf(p)
	for _, name := range path {
		v = reflect.Indirect(v.Elem().FieldByName(name))
		require.True(t, v.IsValid(), "the field %s is missing or nil", name)
		v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer())
	}
	return v.Interface()
}

// pointee returns the value that p points to.
func pointee(p any) reflect.Value { return reflect.ValueOf(p).Elem() }

func TestStore_ForgetsCollectedGames(t *testing.T) {
	s := inMemory(t, keep.Kind[poll]{})
	var sent sync.WaitGroup
	for i := range 20 {
		p := new(poll)
		sent.Add(1)
		s.Send(fmt.Sprint(i), p, &p.mu, sent.Done)
	}
	sent.Wait()
	tracked := privateField(t, s, "untyped", "tracked").(*sync.Map)
	rooms := privateField(t, s, "untyped", "typ", "rooms")
	structs := privateField(t, rooms, "structs").(*sync.Map)
	mu, slots := privateField(t, rooms, "mu").(*sync.Mutex), privateField(t, rooms, "slots")
	require.Eventually(t, func() bool {
		runtime.GC()
		for range tracked.Range {
			return false
		}
		for range structs.Range {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		return pointee(slots).Len() == 0
	}, time.Minute, 10*time.Millisecond)
}

// An application may use a new struct for each game of one ID, or one struct for any number of games.
func TestRegistry_StaysSmall(t *testing.T) {
	const maxBindings = 64
	s, reused := inMemory(t, keep.Kind[poll]{Phase: func(*poll) string { return "over" }, Final: []string{"over"}}), new(poll)
	save(t, s, "room", reused)
	var bindings any // of reused, which is the only struct so far
	for _, tracked := range privateField(t, s, "untyped", "tracked").(*sync.Map).Range {
		bindings = privateField(t, tracked, "bindings")
	}
	for i := range 3 * maxBindings {
		reused.votes.Add(1)
		require.NoError(t, s.Go(t.Context(), "room", reused).Err())
		s.Go(t.Context(), fmt.Sprint(i), reused)
		require.NoError(t, s.Go(t.Context(), "0", new(poll)).Err())
	}
	require.Equal(t, maxBindings, pointee(bindings).Len())
	pending := map[string]int{}
	for _, b := range pointee(bindings).Seq2() {
		id := privateField(t, b.Interface(), "id").(*string)
		pending[*id] = pointee(privateField(t, b.Interface(), "seen", "pending")).Len()
	}
	require.NotContains(t, pending, "1")
	require.Equal(t, 1, pending["room"])
}
