//go:build slow

package leaderboard

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// renamedPhase is version 2 of duelKind, which calls the final phase "finished".
func renamedPhase() *savepoint.Kind[duel] {
	k := duelKind
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: unchanged}}
	k.Final = []string{"finished"}
	k.Phase = func(d *duel) string { return strings.Replace(duelKind.Phase(d), "over", "finished", 1) }
	return &k
}

// reopen is a migration that takes back the winning move.
var reopen = savepoint.StructMigration(func(duel) (duel, error) { return duel{}, nil })

// One release forgets FormerNames, so it does not see the earlier games.
func TestRun_RenamedKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("kept", "ann")
		l.play(strings.Repeat("g", 250), "ann")
		l.play("deleted", "bob delete")
		l.play("purged", "cy count purge")
		require.Equal(t, "ANN:2 BOB:1 CY:1", l.run())
		l.close()

		renamed := duelKind
		renamed.Name = "fight"
		l = setup{kind: &renamed}.open(t, path)
		assert.Equal(t, "ANN:2 BOB:1 CY:1", l.run())
		l.close()

		renamed.Name = "match"
		renamed.FormerNames = []string{"duel"}
		l = setup{kind: &renamed}.open(t, path)
		assert.Equal(t, "ANN:2 BOB:1 CY:1", l.run())
		assert.Equal(t, "ANN:2 BOB:1 :1", l.shown())
		l.play("kept", "undo bob")
		synctest.Wait()
		assert.Equal(t, "BOB:2 ANN:1 CY:1", l.best())
	})
}

// The record of a rollback has the newer release's name for the phase. The rollback is at the bar.
func TestRun_RollbackOfARenamedPhase(t *testing.T) {
	for steps, want := range map[string]string{
		"ann count |":                    "ANN:1",
		"ann |":                          "ANN:1",
		"ann count | compact":            "ANN:1",
		"ann count | delete":             "ANN:1",
		"ann count | delete compact":     "ANN:1",
		"ann count | delete bob":         "ANN:1 BOB:1",
		"ann count delete compact | bob": "ANN:1 BOB:1",
		"ann delete | bob":               "ANN:1 BOB:1",
		"ann delete bob |":               "BOB:1 (reported)", // Down converts only the latest game.
		"pass |":                         "",
	} {
		t.Run(steps, func(t *testing.T) {
			long.OneIn(t, 3)
			before, after, _ := strings.Cut(steps, "|")
			newer := renamedPhase()
			newer.Migrations[0].Down = unchanged
			path := tempFile(t)
			l := setup{kind: newer}.open(t, path)
			l.play("g", before)
			l.ok(l.duels.Migrate(l.ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
			l.close()

			l = openLeague(t, path)
			l.play("g", after)
			l.catchUp()
			l.play("g", "sweep")
			want, lost := strings.CutSuffix(want, " (reported)")
			assert.Equal(t, want, l.best())
			if lost {
				assert.True(t, l.skipped())
			}
		})
	}
}

// No record of the rollback has a phase that is final in the older release.
func TestRun_RollbackReopensAGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("g", "pass")
		l.close()

		newer := renamedPhase()
		newer.Migrations[0].Down = reopen
		l = setup{kind: newer}.open(t, path)
		l.play("g", "ann")
		require.Equal(t, "ANN:1", l.run())
		l.close()

		l = setup{kind: newer}.openGames(t, path)
		l.ok(l.duels.Migrate(l.ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
		l.close()

		l = openLeague(t, path)
		game, err := l.duels.Load(l.ctx, "g")
		require.NoError(t, err)
		require.Equal(t, "playing", game.Phase)
		assert.Empty(t, l.run())
	})
}

func TestRun_MigrationReopensAGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("g", "ann")
		require.Equal(t, "ANN:1", l.run())
		l.close()

		k := renamedPhase()
		k.Migrations[0].Up = reopen
		l = setup{kind: k}.open(t, path)
		l.run()
		l.ok(l.duels.Migrate(l.ctx, savepoint.MigrateOptions{}))
		synctest.Wait()
		assert.Empty(t, l.best())
	})
}

func TestRun_DoesNotKeepAnOlderReleaseOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("finished", "ann")
		l.play("playing", "pass")
		l.close()

		l = setup{kind: renamedPhase()}.open(t, path)
		assert.Equal(t, "ANN:1", l.run())
		l.close()

		l = openLeague(t, path)
		l.run()
		l.play("playing", "bob")
		synctest.Wait()
		assert.Equal(t, "ANN:1 BOB:1", l.best())
		l.close()
		assert.NotRegexp(t, "level=(WARN|ERROR)", l.logged.String())
	})
}

func TestRun_SharedDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		open := func() (league, chan error) {
			l := setup{options: savepoint.Options{Engine: store.Share(), Shared: true}}.open(t, "")
			ended := make(chan error, 1)
			go func() { ended <- l.Run(context.Background()) }()
			synctest.Wait()
			return l, ended
		}
		one, oneEnded := open()
		two, twoEnded := open()
		one.play("a", "ann")
		require.NoError(t, two.Count(two.ctx, "a"))
		assert.Equal(t, "ANN:1", two.best())
		time.Sleep(time.Second) // The two games need different times of creation.
		one.play("a", "purge bob")
		require.NoError(t, two.Count(two.ctx, "a"))
		two.play("b", "bob undo cy")
		time.Sleep(time.Minute)
		assert.Equal(t, "ANN:1 BOB:1 CY:1", one.best())

		one.close()
		assert.ErrorIs(t, <-oneEnded, savepoint.ErrClosed)
		two.play("b", "undo bob")
		time.Sleep(time.Minute)
		assert.Equal(t, "BOB:2 ANN:1", two.best())
		two.close()
		assert.ErrorIs(t, <-twoEnded, savepoint.ErrClosed)
		assert.NotContains(t, one.logged.String()+two.logged.String(), "level=ERROR")
	})
}
