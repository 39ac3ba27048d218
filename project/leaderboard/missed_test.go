package leaderboard

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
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
	l.play("a", "ann")
	l.play("b", "ann")
	l.play("undone", "pass cy count undo count")
	l.play("playing", "pass")
	assert.Equal(t, "ANN:2", l.run())
	time.Sleep(time.Minute)
	return path
}

// A game that waited for the daily sweep could be purged first.
func TestRun_StartsWithWhatAnotherReleaseMissed(t *testing.T) {
	for name, c := range map[string]struct {
		steps      map[string]string
		purgeAfter time.Duration
	}{
		"new":                  {steps: map[string]string{"g": "bob"}},
		"begun":                {steps: map[string]string{"playing": "bob"}},
		"undone":               {steps: map[string]string{"undone": "bob"}},
		"deleted":              {steps: map[string]string{"g": "bob delete"}},
		"more purged":          {steps: map[string]string{"g": "bob", "a": "purge", "b": "purge"}},
		"same counts, expires": {map[string]string{"g": "bob", "a": "purge"}, 10 * time.Hour},
		"reused ID, expires":   {map[string]string{"a": "delete bob"}, 10 * time.Hour},
	} {
		for how, interim := range map[string]setup{"skipped": {}, "SnapshotOnly": eventless()} {
			t.Run(name+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					path := sweptFile(t)
					l := interim.openGames(t, path)
					for id, steps := range c.steps {
						l.play(id, steps)
					}
					l.passRecords()
					l.close()

					var s setup
					s.options.Retention.PurgeAfter = c.purgeAfter
					assert.Equal(t, "ANN:2 BOB:1", s.open(t, path).run())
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
		assert.Equal(t, "ANN:2 BOB:1", openLeague(t, path).run())
	})
}

func TestRun_StartsByRemovingTheMarkersOfPurgedGames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLeague(t, sweptFile(t))
		l.play("a", "purge")
		l.run()
		assert.NotContains(t, l.markedGames(), "a")
	})
}
