//go:build slow

package leaderboard

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/project"
)

func eventless() setup {
	kind := duelKind
	kind.Strategy = savepoint.SnapshotOnly
	return setup{kind: &kind}
}

// passRecords moves the projection past all games, as release 0.8.0 does if it cannot count them.
func (l league) passRecords() {
	ignore := func(context.Context, []savepoint.AnyRecord) error { return nil }
	go project.Run(l.ctx, l.duels.DB(), "leaderboard", ignore, nil)
	time.Sleep(time.Minute)
}

// sweptFile returns a database that has just been swept. One of its markers has no finished game.
func sweptFile(t *testing.T) string {
	path := tempFile(t)
	l := openLeague(t, path)
	defer l.close()
	l.playAndSweep()
	return path
}

func (l league) playAndSweep() {
	l.play("a", "ann")
	l.play("b", "ann")
	l.play("undone", "pass cy count undo count")
	l.play("playing", "pass")
	assert.Equal(l.t, "ANN:2", l.run())
	time.Sleep(time.Minute)
}

// misses lists what another release may do after playAndSweep. Bob wins the last game of each list.
var misses = map[string][]string{
	"new":         {"g: bob"},
	"begun":       {"playing: bob"},
	"undone":      {"undone: bob"},
	"deleted":     {"g: bob delete"},
	"more purged": {"a: purge", "b: purge", "g: bob"},
	"same counts": {"a: purge", "g: bob"},
	"reused ID":   {"a: delete bob"},
	"purged ID":   {"a: purge bob"},
}

// playAll performs one of misses, and returns the ID of Bob's game.
func (l league) playAll(miss []string) (id string) {
	for _, game := range miss {
		var steps string
		id, steps, _ = strings.Cut(game, ":")
		l.play(id, steps)
	}
	return id
}

// afterwards lists what may follow a missed game. Each starts with the closed database at path,
// and returns the scores.
var afterwards = map[string]func(t *testing.T, path, id string) string{
	"start": func(t *testing.T, path, _ string) string { return openLeague(t, path).run() },
	"start without Run, and restart": func(t *testing.T, path, _ string) string {
		openLeague(t, path).close()
		return openLeague(t, path).run()
	},
	"interrupted sweep, and restart": func(t *testing.T, path, _ string) string {
		l := openLeague(t, path)
		assert.Zero(t, l.sweeps.DueIn(l.ctx, sweepEvery))
		assert.Error(t, l.sweeps.Do(l.ctx, func(context.Context) error { return context.Canceled }))
		l.close()
		return openLeague(t, path).run()
	},
	"compaction before Run": func(t *testing.T, path, id string) string {
		l := openLeague(t, path)
		l.play(id, "compact")
		return l.run()
	},
	"archiving and purge before Run": func(t *testing.T, path, id string) string {
		l := setup{}.archived(t).open(t, path)
		l.play(id, "compact purge")
		return l.run()
	},
	"purge before Run": func(t *testing.T, path, id string) string {
		l := openLeague(t, path)
		l.play(id, "purge")
		return l.run()
	},
	"start, and purge by the command": func(t *testing.T, path, id string) string {
		l := openLeague(t, path)
		l.run()
		l.close()
		l.command("purge", "-yes", path, "duel/"+id)
		return openLeague(t, path).run()
	},
}

func TestRun_CountsWhatAnotherReleaseMissed(t *testing.T) {
	for name, miss := range misses {
		for how, interim := range map[string]setup{"skipped": {}, "SnapshotOnly": eventless()} {
			t.Run(name+"/"+how, func(t *testing.T) {
				long.Sample(t, name == "new")
				synctest.Test(t, func(t *testing.T) {
					path := sweptFile(t)
					l := interim.openGames(t, path)
					id := l.playAll(miss)
					l.passRecords()
					l.close()
					stored, err := os.ReadFile(path)
					l.ok(nil, err)
					for then, scores := range afterwards {
						path := tempFile(t)
						l.ok(nil, os.WriteFile(path, stored, 0o600))
						assert.Equal(t, "ANN:2 BOB:1", scores(t, path, id), then)
					}
				})
			})
		}
	}
}

// Nothing tells a running leaderboard that another process has finished a game without a record.
func TestPurge_CountsWhatAnotherProcessMissed(t *testing.T) {
	for name, miss := range misses {
		for how, purgeAfter := range map[string]time.Duration{"Purge": 0, "PurgeAfter": 2 * time.Hour} {
			t.Run(name+"/"+how, func(t *testing.T) {
				long.Sample(t, name == "new")
				synctest.Test(t, func(t *testing.T) {
					store := memory.New()
					options := savepoint.Options{Engine: store.Share(), Shared: true}
					options.Retention.PurgeAfter = purgeAfter
					l := setup{options: options}.open(t, "")
					l.playAndSweep()

					interim := eventless()
					interim.options = savepoint.Options{Engine: store.Share(), Shared: true}
					other := interim.openGames(t, "")
					id := other.playAll(miss)
					other.close()

					l.play("playing on", "pass")
					time.Sleep(6 * time.Hour)
					if purgeAfter == 0 {
						l.play(id, "purge")
					}
					assert.ErrorIs(t, l.duels.Purge(l.ctx, id), savepoint.ErrNotFound)
					assert.Equal(t, "ANN:2 BOB:1", l.best())
				})
			})
		}
	}
}

func TestRun_StartsWithImportedGamesWithoutRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, source := sweptFile(t), tempFile(t)
		l := eventless().openGames(t, source)
		l.play("g", "bob")
		l.close()
		export := filepath.Join(t.TempDir(), "games.jsonl")
		l.ok(nil, os.WriteFile(export, l.command("export", source), 0o600))
		l.command("import", path, export)
		l.command("purge", "-yes", path, "duel/a")
		assert.Equal(t, "ANN:2 BOB:1", openLeague(t, path).run())
	})
}

func TestPurge_RetriesASkippedGame(t *testing.T) {
	for want, failures := range map[string]int{"ANN:1": 0, "": 1} {
		synctest.Test(t, func(t *testing.T) {
			broken := true
			l := setup{winner: func(d *duel) Player {
				if broken {
					panic("no such seat")
				}
				return duelWinner(d)
			}}.open(t, savepoint.Memory)
			l.play("g", "ann")
			assert.Empty(t, l.run())
			before := l.db.Stats().Feeds["leaderboard"].SetAside
			broken = failures > 0
			l.play("g", "purge")
			assert.Equal(t, want, l.best())
			assert.EqualValues(t, failures, l.db.Stats().Feeds["leaderboard"].SetAside-before)
		})
	}
}

func TestPurge_FailsIfCountingMeetsAnOutage(t *testing.T) {
	var outage atomic.Bool
	e := faulty.NewMemory(faulty.Fault{Before: func(c faulty.Call) error {
		if c.Method == "Load" && outage.Swap(false) {
			return savepoint.ErrUnavailable
		}
		return nil
	}})
	l := setup{options: savepoint.Options{Engine: e, NoVerify: true}}.open(t, "")
	l.play("g", "ann")
	outage.Store(true)
	assert.ErrorIs(t, l.duels.Purge(l.ctx, "g"), savepoint.ErrUnavailable)
	l.play("g", "purge")
	assert.Equal(t, "ANN:1", l.best())
}

func TestPurge_StoresNothingAboutAnUnfinishedGame(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("g", "pass purge")
	assert.Empty(t, l.markedGames())
}

func TestPurge_CountsBehindAnUnfinishedGame(t *testing.T) {
	for steps, want := range map[string]string{
		"ann delete pass":        "ANN:1",
		"ann delete pass delete": "ANN:1",
		"ann count delete pass":  "ANN:1",
		"pass ann count undo":    "",
	} {
		l := openLeague(t, savepoint.Memory)
		l.play("g", steps+" purge")
		assert.Equal(t, want, l.best(), steps)
	}
}

func TestPurge_RejectedCallReportsNoLoss(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	l.play("g", "ann")
	l.play("h", "ann")
	_, err := l.duels.Update(l.ctx, "g", func(*savepoint.Machine[duel]) error { return l.duels.Purge(l.ctx, "g") })
	assert.ErrorIs(t, err, savepoint.ErrNested)
	assert.False(t, l.skipped())

	l = setup{options: savepoint.Options{ReadOnly: true}}.open(t, path)
	assert.ErrorIs(t, l.duels.Purge(l.ctx, "h"), savepoint.ErrReadOnly)
	assert.False(t, l.skipped())
}

// A process without the leaderboard purges a game whose last record Run has just read.
func TestRun_ReportsAGamePurgedInItsBatch(t *testing.T) {
	for steps, losses := range map[string]int{"": 0, "purge": 1, "purge pass": 1} {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New()
			l := setup{options: savepoint.Options{Engine: store.Share(), Shared: true}}.open(t, "")
			other := setup{options: savepoint.Options{Engine: store.Share(), Shared: true}}.openGames(t, "")
			l.run()
			l.counting <- struct{}{}
			other.play("g", "pass ann")
			time.Sleep(time.Second)
			other.play("g", steps)
			<-l.counting
			time.Sleep(time.Second)
			assert.EqualValues(t, losses, l.db.Stats().Feeds["leaderboard"].Losses, steps)
		})
	}
}

// While Run reads a game, a purge counts it, and a sweep removes its marker.
func TestRun_DoesNotCountAPurgedGameAgain(t *testing.T) {
	for _, steps := range []string{"purge sweep", "purge pass sweep"} {
		synctest.Test(t, func(t *testing.T) {
			var called atomic.Bool
			resume := make(chan struct{})
			l := setup{winner: func(d *duel) Player {
				if !called.Swap(true) {
					<-resume
				}
				return duelWinner(d)
			}}.open(t, savepoint.Memory)
			l.run()
			l.play("g", "ann")
			time.Sleep(time.Second)
			l.play("g", steps)
			close(resume)
			synctest.Wait()
			assert.Equal(t, "ANN:1", l.best(), steps)
		})
	}
}

func TestRun_StartsByRemovingTheMarkersOfPurgedGames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLeague(t, sweptFile(t))
		l.play("a", "purge")
		l.run()
		assert.NotContains(t, l.markedGames(), "a")
	})
}

// Before each call that a count makes to the engine, another process counts the game, purges it,
// and retires its marker.
func TestCount_RacesWithAPurgeInAnotherProcess(t *testing.T) {
	for at, raced := int64(1), true; raced; at++ {
		synctest.Test(t, func(t *testing.T) {
			store := memory.New()
			other := setup{options: savepoint.Options{Engine: store.Share(), Shared: true}}.open(t, "")
			var left atomic.Int64
			racing := faulty.WrapMemory(store.Share(), faulty.Fault{Before: func(faulty.Call) error {
				if left.Add(-1) == 0 {
					other.play("g", "purge sweep")
				}
				return nil
			}})
			l := setup{options: savepoint.Options{Engine: racing, Shared: true}}.open(t, "")
			other.play("g", "ann")
			synctest.Wait()
			left.Store(at)
			require.NoError(t, l.Count(l.ctx, "g"))
			raced = left.Swap(-1) <= 0
			synctest.Wait()
			assert.Equal(t, "ANN:1", other.best(), "call %d", at)
		})
	}
}
