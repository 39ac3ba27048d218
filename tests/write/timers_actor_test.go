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
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Events that are due together share a write, but each has the actor for its own state.
func TestKind_TimerActor(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		due := time.Now().Add(time.Second)
		s, err := savepoint.Register(db, savepoint.Kind[round]{
			Name:       "round",
			Events:     savepoint.Events[round]{"timed_out": timedOut{}},
			Unrecorded: true,
			Timer: func(s *savepoint.State[round]) (time.Time, savepoint.Event[round]) {
				if s.Value.Turn == 4 {
					return time.Time{}, nil
				}
				return due, timedOut{s.Value.Turn}
			},
			TimerActor: func(r *round) string { return fmt.Sprint("bot ", r.Turn) },
		})
		require.NoError(t, err)
		_, err = s.Append(ctx, "a", timedOut{0}, savepoint.By("ann"))
		require.NoError(t, err)
		go func() { _ = s.RunTimers(ctx) }() // It returns when the database is closed.
		time.Sleep(2 * time.Second)
		synctest.Wait()

		var actors []string
		for r, err := range s.Events(ctx, "a", savepoint.EventRange{}) {
			require.NoError(t, err)
			assert.Equal(t, r.Seq > 1, r.Origin == savepoint.OriginTimeout)
			actors = append(actors, r.Actor)
		}
		assert.Equal(t, []string{"ann", "bot 1", "bot 2", "bot 3"}, actors)
	})
}
