package project_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project"
)

// lagging returns a probe that is busy with another machine for the given time.
func lagging(t *testing.T, s *savepoint.Store[Score], o project.Options, busy time.Duration) *probe {
	p := launch(t, s.DB(), o, func(ctx context.Context, records []savepoint.AnyRecord) error {
		if records[0].ID == "slow" {
			select {
			case <-time.After(busy):
			case <-ctx.Done():
			}
		}
		return nil
	})
	add(t, s, "slow", 0)
	synctest.Wait()
	return p
}

func memoryScores(t *testing.T) *savepoint.Store[Score] {
	return must(savepoint.Register(openWith(t, savepoint.Memory, savepoint.Options{}), scoreKind()))
}

// timePurge returns how long a purge takes on the clock of a bubble.
func timePurge(ctx context.Context, t *testing.T, s *savepoint.Store[Score], id string) time.Duration {
	t.Helper()
	start := time.Now()
	require.NoError(t, s.Purge(ctx, id))
	return time.Since(start)
}

func TestPurgeWaits_ForLaggingProjection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memoryScores(t)
		p := lagging(t, s, project.Options{}, 5*time.Second)
		add(t, s, "m", 1, 2)
		require.NoError(t, s.Purge(t.Context(), "m"))
		pass(time.Minute)
		assert.Equal(t, upTo(3), p.points())
		assert.Empty(t, reasons(s.DB()))
	})
}

func TestPurgeWaits_OnlyForUnreadRecords(t *testing.T) {
	bubble(t, "already read", func(t *testing.T) {
		s := memoryScores(t)
		add(t, s, "m", 1)
		lagging(t, s, project.Options{Batch: 1}, time.Hour)
		assert.Zero(t, timePurge(t.Context(), t, s, "m"))
	})
	bubble(t, "another kind", func(t *testing.T) {
		s, k := memoryScores(t), scoreKind()
		k.Name = "other"
		other := must(savepoint.Register(s.DB(), k))
		lagging(t, s, project.Options{Kinds: []string{"score"}}, time.Hour)
		add(t, other, "m", 1)
		assert.Zero(t, timePurge(t.Context(), t, other, "m"))
	})
}

func TestPurgeWaits_NotForStuckProjection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memoryScores(t)
		p := lagging(t, s, accepting, time.Hour)
		for _, id := range []string{"a", "b", "c"} {
			add(t, s, id, 1)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.Less(t, timePurge(ctx, t, s, "a"), time.Second)
		assert.Less(t, timePurge(t.Context(), t, s, "b"), 10*time.Second)
		assert.Zero(t, timePurge(t.Context(), t, s, "c"), "it is known to be stuck")
		pass(2 * time.Hour)
		assert.Len(t, p.setAside(), 3)
	})
}

// Handlers that purge wait for other projections, but not for themselves or for each other.
func TestPurgeWaits_InHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memoryScores(t)
		p := lagging(t, s, project.Options{}, time.Second)
		for i := range 2 {
			go project.Run(t.Context(), s.DB(), fmt.Sprint("cleaner", i), func(ctx context.Context, records []savepoint.AnyRecord) error {
				if records[len(records)-1].ID == "m" {
					_ = s.Purge(ctx, "m") // The other one may be first.
				}
				return nil
			}, &project.Options{Logger: quiet})
		}
		synctest.Wait()
		add(t, s, "m", 1)
		pass(2 * time.Second)
		assert.Equal(t, upTo(2), p.points())
		assert.ErrorIs(t, s.Purge(t.Context(), "m"), savepoint.ErrNotFound)
	})
}
