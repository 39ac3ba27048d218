//go:build slow

package view_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/view"
)

// Watchers come and go while cards are drawn, so their number changes between a read and its use.
// Each overwrites the state that it gets, which the race detector notices if another can reach it.
func TestWatch_CopiesStayPrivate(t *testing.T) {
	for _, watchers := range []int{1, 2, 7} {
		t.Run(fmt.Sprint(watchers), func(t *testing.T) {
			const cards = 250 // The state is read from a snapshot twice.
			db, err := savepoint.Open(savepoint.Memory, nil)
			require.NoError(t, err)
			defer db.Close()
			games, _ := register(t, db)
			_, err = games.Append(t.Context(), "g", drawn{"ann", 0})
			require.NoError(t, err)
			hands := view.New(games, func(g *game, _ string) []int { return g.Hands["ann"] })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			// watch stays for some states, and reports whether there is more to see.
			watch := func(states int) bool {
				for seen, err := range hands.Watch(ctx, "g", "ann") {
					if !assert.NoError(t, err) {
						return false
					}
					for i, card := range seen.Value {
						if !assert.Equal(t, i, card) {
							return false
						}
						seen.Value[i] = -1
					}
					states--
					if states == 0 || len(seen.Value) == cards {
						return len(seen.Value) < cards
					}
				}
				return false
			}
			var all sync.WaitGroup
			for i := range watchers {
				all.Go(func() {
					for watch(2 + 3*i) {
						runtime.Gosched()
					}
				})
			}
			for card := 1; card < cards; card++ {
				_, err := games.Append(ctx, "g", drawn{"ann", card})
				assert.NoError(t, err)
			}
			all.Wait()
		})
	}
}

// A game whose watchers are all waiting holds no copy of its state for them.
func TestWatch_IdleHoldsNoCopy(t *testing.T) {
	long.Sweep(t)
	const size = 16 << 20
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // The second collection empties the pools.
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		games, _ := register(t, db)
		_, err = games.Save(t.Context(), "g", game{Hands: map[string][]int{"ann": make([]int, size/8)}})
		require.NoError(t, err)
		move := func() {
			_, err := games.Append(t.Context(), "g", drawn{"bob", 1})
			require.NoError(t, err)
			synctest.Wait()
		}
		move()
		before := heap()
		counts := view.New(games, func(g *game, _ string) int { return len(g.Hands) })
		for range 3 {
			go func() {
				for range counts.Watch(t.Context(), "g", "") {
				}
			}()
			synctest.Wait()
			assert.Less(t, heap()-before, int64(size/2), "after a watcher has joined")
		}
		for range counts.Watch(t.Context(), "g", "") {
			break
		}
		assert.Less(t, heap()-before, int64(size/2), "after a visit")
		move()
		assert.Less(t, heap()-before, int64(size/2), "after a move")
	})
}
