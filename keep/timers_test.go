package keep_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestRunTimers_Series(t *testing.T) {
	for name, c := range map[string]struct {
		next  func(due time.Time) time.Time
		calls int
		stuck int
	}{
		"catching up": {func(due time.Time) time.Time { return due.Add(time.Second) }, 1201, 0},
		"endless":     {func(due time.Time) time.Time { return due.Add(-time.Second) }, 1000, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := open(t, savepoint.Memory, nil)
				s, calls := register(t, db, matches), 0
				game := &match{phase: "playing", due: time.Now().Add(-20 * time.Minute)}
				save(t, s, "g", game)
				go s.RunTimers(t.Context(), func(ctx context.Context, id string) error {
					calls, game.due = calls+1, c.next(game.due)
					_, err := s.Save(ctx, id, game)
					return err
				})
				synctest.Wait()
				assert.Equal(t, c.calls, calls)
				assert.Equal(t, c.stuck, db.Stats().Timers[matches.Name].Stuck)
			})
		})
	}
}

func TestRevert_LeavesTimeToMove(t *testing.T) {
	for _, resume := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			kind := matches
			if resume {
				kind.Resume = func(m *match, paused time.Duration) { m.due = m.due.Add(paused) }
			}
			s, game := register(t, open(t, savepoint.Memory, nil), kind), &match{phase: "playing"}
			for range 2 {
				game.due = time.Now().Add(30 * time.Second)
				save(t, s, "g", game)
				time.Sleep(20 * time.Second)
			}
			_, err := s.Revert(t.Context(), "g", game, savepoint.BeforeLast())
			require.NoError(t, err)
			want := time.Now().Add(30 * time.Second)
			if resume {
				want = time.Now().Add(10 * time.Second) // what was left at the second save
			}
			assert.Equal(t, resume, game.due.Equal(want))
			ctx, stop := context.WithCancel(t.Context())
			err = s.RunTimers(ctx, func(context.Context, string) error { stop(); return nil })
			require.ErrorIs(t, err, context.Canceled)
			assert.Equal(t, want, time.Now())
		})
	}
}
