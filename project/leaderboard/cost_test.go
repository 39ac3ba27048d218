//go:build slow

package leaderboard

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// countCalls returns a fault, and a function that counts the calls of an engine with it by method.
func countCalls() (faulty.Fault, func(during func()) map[string]int) {
	var mu sync.Mutex
	calls := map[string]int{}
	take := func() (taken map[string]int) {
		mu.Lock()
		defer mu.Unlock()
		taken, calls = calls, map[string]int{}
		return taken
	}
	fault := faulty.Fault{Before: func(c faulty.Call) error {
		mu.Lock()
		defer mu.Unlock()
		calls[c.Method]++
		return nil
	}}
	return fault, func(during func()) map[string]int {
		take()
		during()
		return take()
	}
}

func TestRun_CountsInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const games = 100
		fault, count := countCalls()
		l := setup{options: savepoint.Options{Engine: faulty.NewMemory(fault), NoVerify: true}}.open(t, "games")
		for i := range games {
			l.play(fmt.Sprintf("%02d", i), "ann")
		}
		calls := count(func() { assert.Equal(t, "ANN:100", l.run()) })
		assert.LessOrEqual(t, calls["Commit"], games/countBatch+1)
		assert.Less(t, calls["Load"], 5*games)
	})
}

func TestTop_LooksForChangesOnce(t *testing.T) {
	for _, method := range []string{"Changes", "Scan"} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New()
			fault, count := countCalls()
			counted := faulty.WrapMemory(store.Share(), fault)
			options := savepoint.Options{Engine: counted, Shared: true}
			if method == "Scan" { // The engine cannot report changes.
				options.Engine = struct {
					engine.Engine
					engine.Listener
				}{counted, store.Share()}
			}
			reader := setup{options: options}.open(t, "")
			writer := setup{options: savepoint.Options{Engine: store.Share(), Shared: true}}.open(t, "")
			assert.Empty(t, reader.best())
			writer.play("g", "ann count")
			synctest.Wait()
			calls := count(func() { assert.Equal(t, "ANN:1", reader.best()) })
			assert.Equal(t, 1, calls[method], method)
		})
	}
}

// countedLists counts the sweeps.
type countedLists struct {
	gameStore
	n int
}

func (c *countedLists) List(ctx context.Context, o savepoint.ListOptions) iter.Seq2[savepoint.Head, error] {
	c.n++
	return c.gameStore.List(ctx, o)
}

func TestRun_SweepsOnlyWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		earlier := openLeague(t, path)
		earlier.play("unfinished, with a marker", "pass ann count undo count")
		earlier.close()
		sweeps := func(s setup, uptime time.Duration) int {
			l := s.open(t, path)
			defer l.close()
			lists := &countedLists{gameStore: l.games}
			l.games = lists
			l.run()
			l.play(fmt.Sprint(time.Now().Unix()), "ann")
			l.play(fmt.Sprint("deleted", time.Now().Unix()), "ann delete")
			l.play(fmt.Sprint("playing", time.Now().Unix()), "pass")
			time.Sleep(uptime)
			synctest.Wait()
			return lists.n
		}
		assert.Equal(t, 1, sweeps(setup{}, time.Hour), "the first start")
		assert.Equal(t, 0, sweeps(setup{}, time.Hour), "a restart")
		var expiring setup
		expiring.options.Retention.PurgeAfter = 30 * time.Hour
		openLeague(t, path).close()
		assert.Equal(t, 0, sweeps(expiring, time.Minute), "a process that wrote nothing, and games that expire soon")
		time.Sleep(21 * time.Hour)
		assert.Equal(t, 1, sweeps(setup{}, 2*time.Hour), "restarts do not postpone it")
		assert.Equal(t, 0, sweeps(setup{winner: func(*duel) Player { panic("no such seat") }}, time.Minute))
		assert.Equal(t, 1, sweeps(setup{}, time.Minute), "a game was skipped")
		assert.Equal(t, 0, sweeps(setup{}, time.Minute), "it has been counted")
		assert.Equal(t, 1, sweeps(setup{kind: renamedPhase()}, time.Minute), "other games may count")
	})
}
