package write_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// keptFinished is the number that CacheOptions documents.
const keptFinished = 1024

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
