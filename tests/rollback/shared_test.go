//go:build slow

package rollback_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/project"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// onFleet runs test under every strategy, with a function that opens one more Shared server.
func onFleet(t *testing.T, test func(t *testing.T, strategy sp.Strategy, server func() *sp.DB)) {
	for _, strategy := range dbtest.Strategies {
		t.Run(fmt.Sprint(strategy), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memory.New()
				test(t, strategy, func() *sp.DB {
					time.Sleep(time.Second)
					db := must(sp.Open("shared", &sp.Options{Engine: store.Share(), Shared: true, Logger: slog.New(slog.DiscardHandler)}))
					t.Cleanup(func() { assert.NoError(t, db.Close()) })
					return db
				})
			})
		})
	}
}

func firstKind(strategy sp.Strategy) sp.Kind[goldPurse] {
	k := purseKind[goldPurse](v1)
	k.Strategy = strategy
	return k
}

// assertReinstated cancels the rollback, and checks that g has the state want.
func assertReinstated[S comparable](t *testing.T, games *sp.Store[S], want S) {
	t.Helper()
	rep := must(games.Migrate(t.Context(), sp.MigrateOptions{}))
	assert.Equal(t, want, must(games.Load(t.Context(), "g")).Value)
	assert.Empty(t, rep.Played)
	assert.Empty(t, rep.Failed)
}

// The older release does not start after the first rollback, because it has never stopped.
func TestShared_OlderServerRollsBackToo(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(t.Context(), "g", widerPurse{Gold: 1}))
		third := must(sp.Register(server(), losslessThird(strategy)))
		must(third.Migrate(t.Context(), sp.MigrateOptions{To: v2}))
		require.NoError(t, third.DB().Close())
		requireCancelable(t, second)
	})
}

// No server of version 1 or 2 serves a move.
func TestShared_MiddleVersionJoinsTheRollback(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(ctx, "g", rich))
		third := must(sp.Register(server(), thirdKind(strategy)))
		must(third.Save(ctx, "g", richest))
		must(third.Migrate(ctx, back))
		must(second.Migrate(ctx, back))
		assertReinstated(t, third, richest)
	})
}

// The second server still converts moves after the first one has canceled the rollback.
func TestShared_CanceledOnOneServerFirst(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		a, b := must(sp.Register(server(), lossyKind(strategy))), must(sp.Register(server(), lossyKind(strategy)))
		must(a.Save(ctx, "g", rich))
		must(a.Migrate(ctx, back))
		must(b.Migrate(ctx, back))
		require.Equal(t, 1, must(a.Migrate(ctx, sp.MigrateOptions{})).Reinstated)
		time.Sleep(time.Second)
		must(b.Append(ctx, "g", idleMove[widerPurse]{}))
		assertReinstated(t, b, rich)
	})
}

func TestShared_OlderReleaseFailsAfterRegister(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(ctx, "g", rich))
		must(second.Migrate(ctx, back))
		require.NoError(t, second.DB().Close())
		require.NoError(t, must(sp.Register(server(), firstKind(strategy))).DB().Close())
		must(sp.Register(server(), lossyKind(strategy)))
		time.Sleep(3 * time.Hour) // It is enough that one server was back in time.
		assertReinstated(t, must(sp.Register(server(), lossyKind(strategy))), rich)
	})
}

// The older server has never stopped, and serves for a month before the next upgrade.
func TestShared_OlderServerResumed(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		first := must(sp.Register(server(), firstKind(strategy)))
		must(first.Save(ctx, "g", goldPurse{1}))
		must(first.Save(ctx, "busy", goldPurse{1}))
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(ctx, "g", rich))
		must(second.Save(ctx, "h", rich))
		must(second.Migrate(ctx, takeBack))
		require.NoError(t, second.DB().Close())
		time.Sleep(time.Minute)
		require.Equal(t, goldPurse{1}, must(first.Load(ctx, "g")).Value)
		for range 37 {
			must(first.Append(ctx, "busy", idleMove[goldPurse]{}))
		}
		time.Sleep(2 * time.Hour)

		second = must(sp.Register(server(), lossyKind(strategy)))
		rep := must(second.Migrate(ctx, sp.MigrateOptions{}))
		assert.Zero(t, rep.Reinstated)
		assert.Equal(t, widerPurse{Gold: 1}, must(second.Load(ctx, "g")).Value)
		_, err := second.Load(ctx, "h")
		assert.ErrorIs(t, err, sp.ErrDeleted)
	})
}

// Version 3 reuses the note of a rollback from version 2.
func TestShared_NoteOfAnOlderRollback(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(ctx, "g", rich))
		must(second.Migrate(ctx, back))
		require.NoError(t, second.DB().Close())
		third := must(sp.Register(server(), thirdKind(strategy)))
		must(third.Save(ctx, "g", richest))
		must(third.Migrate(ctx, sp.MigrateOptions{To: v2}))
		require.NoError(t, third.DB().Close())

		second = must(sp.Register(server(), lossyKind(strategy)))
		assert.Empty(t, must(second.Migrate(ctx, sp.MigrateOptions{})).Failed, "the older release has nothing to cancel")
	})
}

// A write tells a release that has served from one whose start has failed, however soon it ends.
func TestShared_OlderReleaseServesBriefly(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		second := must(sp.Register(server(), lossyKind(strategy)))
		must(second.Save(ctx, "g", rich))
		must(second.Migrate(ctx, back))
		require.NoError(t, second.DB().Close())
		first := must(sp.Register(server(), firstKind(strategy)))
		must(first.Save(ctx, "h", goldPurse{1}))
		require.NoError(t, first.DB().Close())
		second = must(sp.Register(server(), lossyKind(strategy)))
		assert.Zero(t, must(second.Migrate(ctx, sp.MigrateOptions{})).Reinstated)
	})
}

// A newer server registers before the older one gets its first move.
func TestShared_OlderServesAfterNewerRegisters(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		games := must(sp.Register(server(), lossyKind(strategy)))
		must(games.Save(ctx, "g", rich))
		must(games.Migrate(ctx, back))
		require.NoError(t, games.DB().Close())
		old := must(sp.Register(server(), firstKind(strategy)))
		games = must(sp.Register(server(), lossyKind(strategy)))
		time.Sleep(3 * time.Hour)
		must(old.Save(ctx, "h", goldPurse{3}))
		require.NoError(t, old.DB().Close())
		assert.Zero(t, must(games.Migrate(ctx, sp.MigrateOptions{})).Reinstated)
	})
}

// One newer server has outlived the rollback, and the older release has served.
func TestShared_OwnRollbackAfterTakeover(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		games := must(sp.Register(server(), lossyKind(strategy)))
		must(games.Save(ctx, "g", rich))
		must(games.Migrate(ctx, takeBack))
		old := must(sp.Register(server(), firstKind(strategy)))
		must(old.Save(ctx, "h", goldPurse{3}))
		time.Sleep(3 * time.Hour)
		require.NoError(t, old.DB().Close())
		must(sp.Register(server(), lossyKind(strategy)))
		assert.Zero(t, must(games.Migrate(ctx, sp.MigrateOptions{})).Reinstated)
		_, err := games.Load(ctx, "g")
		assert.ErrorIs(t, err, sp.ErrDeleted)
	})
}

// Version 3 was rolled back long ago. Now version 2 is, before it has written anything.
func TestShared_LongAfterANewerRollback(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		ctx := t.Context()
		third := must(sp.Register(server(), thirdKind(strategy)))
		must(third.Save(ctx, "g", richest))
		must(third.Migrate(ctx, back))
		require.NoError(t, third.DB().Close())
		first := must(sp.Register(server(), firstKind(strategy)))
		must(first.Save(ctx, "g", goldPurse{1}))
		require.NoError(t, first.DB().Close())
		time.Sleep(720 * time.Hour)

		a, b := must(sp.Register(server(), lossyKind(strategy))), must(sp.Register(server(), lossyKind(strategy)))
		must(a.Migrate(ctx, back))
		must(b.Save(ctx, "g", rich))
		time.Sleep(time.Second)
		must(a.Append(ctx, "g", idleMove[widerPurse]{}))
		must(b.Migrate(ctx, back))
		require.NoError(t, a.DB().Close())
		require.NoError(t, b.DB().Close())
		assertReinstated(t, must(sp.Register(server(), lossyKind(strategy))), rich)
	})
}

// A server of the newer release may still deliver its record, so the older one pauses once.
func TestShared_ProjectionPausesBeforeItSkips(t *testing.T) {
	onFleet(t, func(t *testing.T, strategy sp.Strategy, server func() *sp.DB) {
		if strategy == sp.SnapshotOnly { // It has no records.
			return
		}
		ctx := t.Context()
		second := must(sp.Register(server(), lossyKind(strategy)))
		last := must(second.Save(ctx, "g", rich))
		must(second.Migrate(ctx, back))
		require.NoError(t, second.DB().Close())

		db := must(sp.Register(server(), firstKind(strategy))).DB()
		go project.Run(ctx, db, "p", func(context.Context, []sp.AnyRecord) error { return nil }, nil)
		synctest.Wait()
		assert.Contains(t, db.Stats().Feeds["p"].Error, "this server is outdated")
		time.Sleep(2 * time.Second)
		after := db.Stats().Feeds["p"]
		assert.Empty(t, after.Error)
		assert.Greater(t, after.Pos, last.Pos)
		assert.EqualValues(t, 1, after.Losses)
	})
}
