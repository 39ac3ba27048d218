package operations_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/monitor"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

func passes(h http.Handler) bool {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Code == http.StatusOK
}

// A visitor can name any ID, and must not make the server unready that way.
func TestProbes_InvalidIDs(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		for range 20 {
			_, err := s.Load(ctx, "")
			require.ErrorIs(t, err, savepoint.ErrBadID)
		}
		assert.Empty(t, db.Health().Reasons)
	})
}

func TestProbes_FullDisk(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		defer db.Close()
		ready, live := monitor.ReadinessHandler(db), monitor.LivenessHandler(db)
		move := func() error { return s.Go(ctx, "g", tally.Added{N: 1}).Err() }
		require.NoError(t, move())
		gate := make(chan struct{})
		heal := f.Inject(faulty.Gate(gate), faulty.FailCommits(fmt.Errorf("%w: %w", engine.ErrNothingStored, savepoint.ErrDiskFull)))
		for range 20 {
			s.Go(ctx, "g", tally.Added{N: 1})
			go func() {
				_, err := s.Load(ctx, "g")
				assert.Error(t, err)
			}()
		}
		synctest.Wait()
		close(gate)
		synctest.Wait()
		assert.Contains(t, db.Health().String(), "20 reads failed and 0 succeeded: a read fails if a write")
		assert.False(t, passes(ready))
		assert.True(t, passes(live))

		time.Sleep(10 * time.Second)
		assert.True(t, passes(ready), "without traffic")
		require.Error(t, move())
		assert.False(t, passes(ready))
		heal()
		require.NoError(t, move())
		assert.True(t, passes(ready))
		assert.True(t, passes(monitor.ReadinessHandler(db)), "a probe that missed the failures")
		assert.False(t, passes(monitor.HealthHandler(db)))

		f.Inject(faulty.FailCommits(faulty.ErrDisk))
		require.Error(t, move())
		assert.False(t, passes(ready))
		assert.False(t, passes(live))
	})
}

// On a quiet server, the retries of one player can be most of the writes.
func TestProbes_OneBadGame(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Plain())
		defer db.Close()
		require.NoError(t, s.Go(ctx, "good", tally.Added{N: 1}).Err())
		defer f.Inject(faulty.RejectAllSteps(engine.ErrDamaged))()
		for range 20 {
			require.Error(t, s.Go(ctx, "bad", tally.Added{N: 1}).Err())
		}
		assert.False(t, passes(monitor.HealthHandler(db)))
		assert.True(t, passes(monitor.ReadinessHandler(db)))
	})
}

func TestProbes_ApplicationCausesNoRestart(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Hooks: []savepoint.Hooks{{Health: func() []report.HealthReason {
		return []report.HealthReason{{Status: report.Failing, What: "stopped", Text: "matchmaking has stopped"}}
	}}}})
	require.NoError(t, err)
	defer db.Close()
	assert.True(t, passes(monitor.LivenessHandler(db)))
}
