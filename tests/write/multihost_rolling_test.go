//go:build slow

package write_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

func joinDeploy(t *testing.T, e *memory.Engine) *savepoint.DB {
	db, err := savepoint.Open("store", &savepoint.Options{Engine: e.Share(), Shared: true, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// deploy starts a server in whose games a timer adds 1 a minute after the sum has become 7.
func deploy(t *testing.T, e *memory.Engine, k savepoint.Kind[tally.State]) *savepoint.Store[tally.State] {
	k.Timer = func(s *savepoint.State[tally.State]) (time.Time, savepoint.Event[tally.State]) {
		if s.Value.Sum != 7 {
			return time.Time{}, nil
		}
		return s.Updated.Add(time.Minute), tally.Added{N: 1}
	}
	s, err := savepoint.Register(joinDeploy(t, e), k)
	require.NoError(t, err)
	return s
}

func nextVersion() savepoint.Kind[tally.State] {
	k := tally.V2(func(savepoint.Doc) {})
	k.Migrations[0].Down = k.Migrations[0].Up
	return k
}

type addedWithBonus struct {
	N, Bonus int64
	Slot     string
}

func (e addedWithBonus) Apply(s *tally.State, m savepoint.Meta) error {
	return tally.Added{N: e.N + e.Bonus}.Apply(s, m)
}

func requireOutdated(t *testing.T, db *savepoint.DB) {
	t.Helper()
	h := db.Health()
	require.Len(t, h.Reasons, 1)
	require.Equal(t, "outdated", h.Reasons[0].What)
	require.Equal(t, report.Degraded, h.Status)
}

// countMoves runs a projection that counts moves, and must skip none.
func countMoves(t *testing.T, db *savepoint.DB, n *atomic.Int64) {
	_ = project.Run(t.Context(), db, "moves", func(_ context.Context, records []savepoint.AnyRecord) error {
		for _, r := range records {
			if r.Name == "added" || r.Name == "bonus" {
				n.Add(1)
			}
		}
		return nil
	}, &project.Options{Aside: func(_ savepoint.AnyRecord, err error) error {
		t.Errorf("set aside: %v", err)
		return nil
	}})
}

func TestRolling_OutdatedServer(t *testing.T) {
	field, event := tally.Plain(), tally.Plain()
	field.Events["added"], event.Events["bonus"] = addedWithBonus{}, addedWithBonus{}
	for name, test := range map[string]struct {
		kind  savepoint.Kind[tally.State]
		move  savepoint.Event[tally.State]
		cause error
	}{
		"version": {nextVersion(), tally.Added{N: 1}, savepoint.ErrNewer},
		"field":   {field, addedWithBonus{Bonus: 1}, savepoint.ErrShape},
		"event":   {event, addedWithBonus{Bonus: 1}, savepoint.ErrProgram},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, e, moves := t.Context(), memory.New(), new(atomic.Int64)
				old := deploy(t, e, tally.Plain())
				go countMoves(t, old.DB(), moves)
				tally.Add(t, old, "g", 1)
				newer := deploy(t, e, test.kind)
				_, err := newer.Append(ctx, "g", test.move)
				require.NoError(t, err)
				for range 50 {
					_, write := old.Append(ctx, "g", tally.Added{N: 100})
					_, read := old.Load(ctx, "g")
					for _, err := range []error{write, read} {
						require.ErrorIs(t, err, savepoint.ErrUnavailable)
						require.ErrorIs(t, err, test.cause)
					}
				}
				tally.Add(t, old, "other", 1)
				time.Sleep(90 * time.Second) // Background verification runs too.
				assert.EqualValues(t, 1, moves.Load())
				go countMoves(t, newer.DB(), moves)
				time.Sleep(5 * time.Second)
				assert.EqualValues(t, 3, moves.Load())
				assert.EqualValues(t, 1, sum(t, newer, "g"))
				requireOutdated(t, old.DB())
			})
		})
	}
}

func TestRolling_NewKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, moves := memory.New(), new(atomic.Int64)
		go countMoves(t, deploy(t, e, tally.Plain()).DB(), moves)
		synctest.Wait()
		newer := deploy(t, e, tally.Kind("new", savepoint.Hybrid, tally.NoPolicy))
		go countMoves(t, newer.DB(), moves)
		tally.Add(t, newer, "g", 2)
		time.Sleep(time.Minute)
		assert.EqualValues(t, 2, moves.Load())
	})
}

func TestRolling_Rollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, e, moves := t.Context(), memory.New(), new(atomic.Int64)
		old, newer := deploy(t, e, tally.Plain()), deploy(t, e, nextVersion())
		go func() { _ = old.RunTimers(ctx) }()
		go countMoves(t, old.DB(), moves)
		for _, id := range []string{"g", "other"} {
			_, err := old.Append(ctx, id, tally.Added{N: 7})
			require.NoError(t, err)
		}
		tally.Add(t, newer, "deleted", 1)
		_, err := newer.Delete(ctx, "deleted")
		require.NoError(t, err)
		tally.Add(t, newer, "g", 1)
		time.Sleep(5 * time.Second)
		go countMoves(t, newer.DB(), moves)
		time.Sleep(3 * time.Minute)
		assert.EqualValues(t, 8, sum(t, old, "other"))
		assert.EqualValues(t, 7, sum(t, newer, "g"))
		requireOutdated(t, old.DB())

		_, err = newer.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
		require.NoError(t, err)
		require.NoError(t, newer.DB().Close())
		time.Sleep(2 * time.Minute)
		assert.Empty(t, old.DB().Health().Reasons)
		assert.EqualValues(t, 8, sum(t, old, "g"))
		assert.EqualValues(t, 6, moves.Load())
	})
}

func TestRolling_KeepGame(t *testing.T) {
	type before struct{ Score int }
	type after struct{ Score, Bonus int }
	e := memory.New()
	db := joinDeploy(t, e)
	old, err := keep.Register(db, keep.Kind[before]{Name: "room"})
	require.NoError(t, err)
	newer, err := keep.Register(joinDeploy(t, e), keep.Kind[after]{Name: "room"})
	require.NoError(t, err)
	_, err = newer.Save(t.Context(), "g", &after{1, 2})
	require.NoError(t, err)
	_, err = old.Load(t.Context(), "g")
	assert.ErrorIs(t, err, savepoint.ErrUnavailable)
	assert.ErrorIs(t, err, savepoint.ErrShape)
	requireOutdated(t, db)
}

// After a rollback, no server is left to which a call could be sent again.
func TestRolling_NothingIsUnavailableAfterRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, e := t.Context(), memory.New()
		old, newer := deploy(t, e, tally.Plain()), deploy(t, e, nextVersion())
		tally.Add(t, old, "g", 1)
		tally.Add(t, newer, "g", 2)
		tally.Add(t, newer, "deleted", 1)
		_, err := newer.Delete(ctx, "deleted")
		require.NoError(t, err)
		_, err = newer.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
		require.NoError(t, err)
		require.NoError(t, newer.DB().Close())
		for _, id := range []string{"g", "deleted"} {
			_, load := old.Load(ctx, id)
			_, write := old.Append(ctx, id, tally.Added{N: 1})
			_, past := old.At(ctx, id, savepoint.AtSeq(2))
			_, verify := old.Verify(ctx, id)
			for i, err := range []error{load, write, past, verify} {
				assert.NotErrorIs(t, err, savepoint.ErrUnavailable, "%s, call %d", id, i)
			}
		}
		assert.Empty(t, old.DB().Health().Reasons)
	})
}

// The rollback does not write to the timer's own game, so nothing would schedule that timer again.
func TestRolling_TimerNeedsAnotherGame(t *testing.T) {
	type room struct{ Due time.Time }
	synctest.Test(t, func(t *testing.T) {
		ctx, e := t.Context(), memory.New()
		old, newer := deploy(t, e, tally.Plain()), deploy(t, e, nextVersion())
		tally.Add(t, newer, "timeouts", 1)
		rooms, err := keep.Register(old.DB(), keep.Kind[room]{Name: "room", Deadline: func(r *room) time.Time { return r.Due }})
		require.NoError(t, err)
		r := &room{time.Now().Add(time.Minute)}
		_, err = rooms.Save(ctx, "r", r)
		require.NoError(t, err)
		go func() {
			_ = rooms.RunTimers(ctx, func(ctx context.Context, id string) error {
				_, err := old.Append(ctx, "timeouts", tally.Added{N: 1})
				if err == nil {
					r.Due = time.Time{}
					_, err = rooms.Save(ctx, id, r)
				}
				return err
			})
		}()
		time.Sleep(90 * time.Second)
		_, err = newer.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
		require.NoError(t, err)
		require.NoError(t, newer.DB().Close())
		time.Sleep(5 * time.Minute)
		assert.EqualValues(t, 1, sum(t, old, "timeouts"))
	})
}

type brokenOnReplay struct{ N int64 }

func (brokenOnReplay) Apply(*tally.State, savepoint.Meta) error {
	if time.Now().Minute() > 0 { // A bubble starts at midnight.
		panic("too late")
	}
	return nil
}

func TestRolling_OwnFaultIsNotOutdated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, k := memory.New(), tally.Plain()
		k.Events["broken"] = brokenOnReplay{}
		first, second := deploy(t, e, k), deploy(t, e, k)
		_, err := second.Append(t.Context(), "g", brokenOnReplay{})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		_, err = first.Load(t.Context(), "g")
		assert.ErrorIs(t, err, savepoint.ErrProgram)
		assert.NotErrorIs(t, err, savepoint.ErrUnavailable)
	})
}
