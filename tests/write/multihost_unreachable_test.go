package write_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// owned is a faulty engine that has an owner.
type owned struct {
	*faulty.Memory
	engine.Owner
}

// TestAway checks that Stats and Health do not wait for an unreachable store, and report since when
// it has been unreachable.
func TestAway(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		mine := memory.New().Own()
		e := owned{faulty.WrapMemory(mine.Engine), mine}
		e.Inner = mine // which checks the ownership on each write
		db, s := tally.OpenOn(t, e, savepoint.Options{Health: report.HealthLimits{WriteLatency: -1}})
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		require.Equal(t, report.Good, db.Health().Status)

		reachable := make(chan struct{})
		e.Inject(faulty.Fault{Before: func(c faulty.Call) error {
			if c.Method == "Commit" || c.Method == "Size" {
				<-reachable
			}
			return nil
		}})
		write := s.Go(ctx, "g", tally.Added{N: 1})
		since := time.Now()
		for _, want := range []struct {
			after  time.Duration
			unsure bool
			status report.HealthStatus
		}{{0, false, report.Degraded}, {time.Second, true, report.Failing}, {2 * time.Second, false, report.Degraded}, {time.Hour, false, report.Failing}} {
			time.Sleep(time.Until(since.Add(want.after)))
			mine.SetUnsure(want.unsure)
			began := time.Now()
			stats := db.Stats()
			health := db.Health()
			assert.Less(t, time.Since(began), 100*time.Millisecond)
			assert.EqualValues(t, 1, stats.Machines, "the last known number")
			assert.Equal(t, time.Since(since), health.Unavailable)
			assert.Equal(t, want.status, health.Status, "after %v", want.after)
			require.Len(t, health.Reasons, 1)
			assert.Equal(t, "unavailable", health.Reasons[0].What)
			assert.Contains(t, health.Reasons[0].Text, since.UTC().Format(time.RFC3339))
		}

		close(reachable)
		require.NoError(t, write.Err())
		synctest.Wait()
		assert.Equal(t, report.Good, db.Health().Status)
		require.NoError(t, db.Close())
		assert.Zero(t, db.Stats().Unavailable)
	})
}

// TestAway_Lost checks that a database is reported as failing as soon as another process has taken
// it over.
func TestAway_Lost(t *testing.T) {
	mine := memory.New().Own()
	db, _ := tally.OpenOn(t, mine, savepoint.Options{})
	mine.TakeOver()
	health := db.Health()
	require.Equal(t, report.Failing, health.Status)
	require.Equal(t, "stopped", health.Reasons[0].What)
	require.NoError(t, db.Close())
}
