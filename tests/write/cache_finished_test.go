//go:build slow

package write_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// The limits that CacheOptions documents.
const (
	keptFinished = 128
	keptUnused   = 10 * time.Second
)

func openFinishing(t *testing.T, commit func(faulty.Commit) error) *savepoint.Store[lobby.State] {
	k := lobby.Kind(0)
	k.Final = []string{"playing"}
	e := faulty.WrapMemory(memory.New(), faulty.Fault{Commit: commit})
	return dbtest.OpenKind(t, "games", savepoint.Options{Engine: e}, k)
}

func cachedMachines(db *savepoint.DB) int {
	stats := dbtest.CacheStats(db)
	return stats.Live + stats.Encoded
}

func TestCache_FinishedMachinesLeave(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var headWrites atomic.Int64
		s := openFinishing(t, func(c faulty.Commit) error {
			for _, step := range c.Steps {
				if w := step.Writes[0]; w.Seq == w.Expect {
					headWrites.Add(1)
				}
			}
			return c.Run()
		})
		dbtest.AppendAll(t, s, "waiting", lobby.Entered{Player: "ann"})
		dbtest.AppendAll(t, s, "rematch", lobby.Begun{})
		dbtest.Must(t)(s.Save(ctx, "rematch", lobby.State{}))
		dbtest.AppendAll(t, s, "deleted", lobby.Entered{Player: "ann"})
		dbtest.Must(t)(s.Delete(ctx, "deleted"))
		const games = 2*keptFinished + 100
		for n := range games {
			dbtest.AppendAll(t, s, fmt.Sprint(n), lobby.Entered{Player: "bob"}, lobby.Begun{})
		}
		time.Sleep(2 * time.Second)
		assert.Equal(t, keptFinished+2, cachedMachines(s.DB()))
		assert.Zero(t, headWrites.Load(), "the finishing move has stored the digest")

		misses := dbtest.CacheStats(s.DB()).Misses
		for _, id := range []string{"waiting", "rematch", fmt.Sprint(games - keptFinished)} {
			dbtest.Load(t, s, id)
		}
		assert.Equal(t, misses, dbtest.CacheStats(s.DB()).Misses)
		for range 2 {
			assert.Equal(t, lobby.State{Players: []string{"bob"}, Started: true}, dbtest.Load(t, s, "0").Value)
		}
		assert.Equal(t, misses+1, dbtest.CacheStats(s.DB()).Misses, "an old result is read once")
		dbtest.Verified(t, s, "0")
	})
}

// Machines that finish in a burst cannot leave until their writes are stored.
func TestCache_FinishedInABurst(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		stored := make(chan struct{})
		s := openFinishing(t, func(c faulty.Commit) error {
			<-stored
			return c.Run()
		})
		for n := range keptFinished + 100 {
			s.Go(ctx, fmt.Sprint(n), lobby.Begun{})
		}
		assert.Equal(t, keptFinished+100, cachedMachines(s.DB()))
		close(stored)
		time.Sleep(2 * time.Second)
		assert.Equal(t, keptFinished, cachedMachines(s.DB()))
	})
}

func TestCache_UnusedFinishedMachinesLeave(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s := openFinishing(t, faulty.Commit.Run)
		head := dbtest.Succeeds[savepoint.Head](t)
		lastMove := func() savepoint.Head { return head(s.Append(ctx, "finished", lobby.Begun{}, savepoint.Key("last"))) }
		deletion := func() savepoint.Head { return head(s.Delete(ctx, "deleted", savepoint.Key("last"))) }
		for _, id := range []string{"waiting", "finished", "deleted"} {
			dbtest.AppendAll(t, s, id, lobby.Entered{Player: "ann"})
		}
		finished, deleted := lastMove(), deletion()
		dbtest.AppendAll(t, s, "shown", lobby.Begun{})
		dbtest.AppendAll(t, s, "rematch", lobby.Begun{})
		dbtest.Must(t)(s.Save(ctx, "rematch", lobby.State{}))

		time.Sleep(keptUnused - time.Second)
		assert.Equal(t, 5, cachedMachines(s.DB()), "right after the end")
		misses := dbtest.CacheStats(s.DB()).Misses
		for range 5 {
			dbtest.Load(t, s, "shown")
			time.Sleep(keptUnused - time.Second)
		}
		dbtest.Load(t, s, "waiting")
		dbtest.Load(t, s, "rematch")
		assert.Equal(t, misses, dbtest.CacheStats(s.DB()).Misses, "games that are in use or in play stay")
		assert.Equal(t, 3, cachedMachines(s.DB()))

		finished.Repeated, deleted.Repeated = true, true
		assert.Equal(t, finished, lastMove())
		assert.Equal(t, deleted, deletion())
		assert.Equal(t, 5, cachedMachines(s.DB()))
		time.Sleep(keptUnused * 3 / 2)
		assert.Equal(t, 2, cachedMachines(s.DB()), "games that were read again leave too")
	})
}

// Reading many old games does not make them displace each other.
func TestCache_ManyFinishedMachinesInUse(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s := openFinishing(t, faulty.Commit.Run)
		var ids []string
		for n := range 2 * keptFinished {
			ids = append(ids, fmt.Sprint(n))
			dbtest.AppendAll(t, s, ids[n], lobby.Begun{})
		}
		time.Sleep(2 * keptUnused)
		require.Zero(t, cachedMachines(s.DB()))
		require.NoError(t, s.Warm(ctx, ids...))
		dbtest.AppendAll(t, s, "new", lobby.Begun{})
		assert.Equal(t, len(ids)+1, cachedMachines(s.DB()))
	})
}

func TestCache_FinishedMachinesWithoutTTL(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Cache: savepoint.CacheOptions{TTL: -1}}, lobby.Expiring(time.Hour))
		dbtest.AppendAll(t, s, "g", lobby.Begun{})
		time.Sleep(10 * keptUnused)
		assert.Equal(t, 1, cachedMachines(s.DB()))
	})
}

// The timer of a game is checked once more after the game has ended, in case that write has failed.
func TestCache_TimersDoNotLoadFinishedMachines(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		var failing atomic.Bool
		o := savepoint.Options{Engine: failingWhile(memory.New(), &failing), Cache: savepoint.CacheOptions{Machines: 10}}
		s := dbtest.OpenKind(t, "games", o, lobby.Expiring(time.Minute))
		dbtest.StartTimers(t, s)
		time.Sleep(time.Second)
		dbtest.AppendAll(t, s, "not finished", lobby.Entered{Player: "ann"})
		failing.Store(true)
		_, err := s.Append(ctx, "not finished", lobby.Begun{})
		require.Error(t, err)
		failing.Store(false)
		for n := range 50 {
			dbtest.AppendAll(t, s, fmt.Sprint(n), lobby.Entered{Player: "bob"}, lobby.Begun{})
		}
		misses := dbtest.CacheStats(s.DB()).Misses
		time.Sleep(5 * time.Second)
		assert.Equal(t, misses+1, dbtest.CacheStats(s.DB()).Misses)
		time.Sleep(time.Minute)
		assert.True(t, dbtest.Load(t, s, "not finished").Value.Started, "its timer has fired")
	})
}
