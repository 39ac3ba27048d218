//go:build slow

package write_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestRunTimers_NotEarly checks that a timer fires at its deadline, and not at the one that a move
// has replaced, however close the two are.
func TestRunTimers_NotEarly(t *testing.T) {
	for _, later := range []time.Duration{time.Microsecond, 300 * time.Millisecond, blitzTurn - time.Microsecond} {
		dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
			s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, blitzKind(1))
			dbtest.StartTimers(t, s)
			synctest.Wait()
			dbtest.AppendAll(t, s, "g", blitzMove{})
			time.Sleep(later)
			dbtest.AppendAll(t, s, "g", blitzMove{})
			time.Sleep(2 * blitzTurn)
			g := dbtest.Load(t, s, "g").Value
			assert.WithinDuration(t, g.Deadline, g.Lost, 0, "the second move came %v after the first", later)
		})
	}
}

// TestRunTimers_StartFindsEveryGame restarts with more games in play than a start reads at a time.
func TestRunTimers_StartFindsEveryGame(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		const games = 1024 + 2
		at := dbtest.Somewhere(t)
		dbtest.Use(t, at, blitzKind(1), func(s *savepoint.Store[blitz]) {
			for i := range games {
				s.Go(ctx, fmt.Sprint(i), blitzMove{})
			}
			require.NoError(t, s.DB().Flush(ctx))
		})
		dbtest.Use(t, at, blitzKind(1), func(s *savepoint.Store[blitz]) {
			dbtest.RunTimersFor(t, s, 2*blitzTurn)
			assert.EqualValues(t, games, s.DB().Stats().Timers["blitz"].Fired)
		})
	})
}

// TestRunTimers_StartPrefersMemory starts the timers while the move that sets a game's deadline is
// only in memory. The timer must fire on time, and the outdated stored state must not be read.
func TestRunTimers_StartPrefersMemory(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f, k := faulty.New(), blitzKind(1)
		k.Strategy, k.Snapshot.Every = savepoint.SnapshotOnly, time.Hour
		s := dbtest.OpenKind(t, "blitz", savepoint.Options{Engine: f}, k)
		dbtest.AppendAll(t, s, "g", blitzChat{})
		s.Go(ctx, "g", blitzMove{})

		heal := f.Inject(faulty.AfterLoad(func(_ string, want engine.LoadRange) {
			assert.NotEqual(t, engine.NewestSnapshot, want.Snapshot, "the stored state was read")
		}))
		dbtest.StartTimers(t, s)
		synctest.Wait()
		heal()

		time.Sleep(2 * blitzTurn)
		g := dbtest.Load(t, s, "g").Value
		require.Equal(t, 1, g.Moves)
		assert.WithinDuration(t, g.Deadline, g.Lost, 0)
	})
}
