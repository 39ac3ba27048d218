//go:build slow

package leaderboard

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// unregistered returns the kinds that a server without any kinds reports.
func unregistered(t *testing.T, path string, o savepoint.Options) []string {
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	defer db.Close()
	time.Sleep(2 * time.Minute)
	return db.Stats().Unregistered
}

func TestRetiredKinds_AreReportedOnlyIfTheyMayBeInPlay(t *testing.T) {
	path := tempFile(t)
	synctest.Test(t, func(t *testing.T) {
		l := openLeague(t, path)
		l.play("won", "ann count")
		l.play("open", "pass")
		l.ok(nil, l.inner.Engine().SetNote(l.ctx, record.NoteEndings+"marker", nil)) // as in release 0.7.0
		l.close()
		setup{options: savepoint.Options{ReadOnly: true}}.open(t, path).close()
		assert.Equal(t, []string{"duel", "marker"}, unregistered(t, path, savepoint.Options{}))

		l = openLeague(t, path)
		l.play("open", "delete")
		l.close()
		assert.Empty(t, unregistered(t, path, savepoint.Options{}))
		assert.Empty(t, unregistered(t, path, savepoint.Options{ReadOnly: true}))

		endless := duelKind
		endless.Final = nil
		setup{kind: &endless}.openGames(t, path).close()
		assert.Equal(t, []string{"duel"}, unregistered(t, path, savepoint.Options{}))
	})
}

func TestNames_NewOnesPassARehearsal(t *testing.T) {
	path := tempFile(t)
	l := setup{options: savepoint.Options{Admin: true}}.open(t, path)
	l.play("won", "ann count")
	scores, markers := Kinds(&Names{Scores: "season2"})
	for _, server := range []string{"running", "stopped"} {
		var out strings.Builder
		status := cli.Run(l.ctx, []string{"rehearse", path}, nil, &out, &out, cli.Kind(duelKind), cli.Kind(scores), cli.Kind(markers))
		assert.Zero(t, status, "%s: %s", server, &out)
		l.close()
	}
}

func TestRun_WarnsOnceOfCompactedGames(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	for i := range 3 {
		l.play(fmt.Sprint(i), "pass ann compact")
	}
	assert.Equal(t, "ANN:3", l.catchUp())
	assert.EqualValues(t, 3, l.db.Stats().Feeds["leaderboard"].Losses)
	l.close()
	assert.Equal(t, 1, strings.Count(l.logged.String(), "lost records"), l.logged.String())
}

// Count and Purge restore an archived game in order to count it, so a new leaderboard whose first
// batch has passed some records of a fork loses no win. Unarchive cannot know that, and reports them.
func TestRun_ForkRestoredDuringABatchIsCounted(t *testing.T) {
	for _, step := range []string{"count", "purge"} {
		t.Run(step, func(t *testing.T) {
			path, dir := tempFile(t), t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				resume := make(chan struct{})
				l := setup{options: savepoint.Options{Archive: archive.Dir(dir)}, winner: func(d *duel) Player {
					if d.Winner == "cat" {
						<-resume
					}
					return duelWinner(d)
				}}.open(t, path)
				l.play("z", "pass fork")
				l.play("z-fork", "pass")
				l.play("a", "cat")
				l.play("open", strings.Repeat("pass ", 300)) // more than a batch
				l.play("z-fork", "ann delete pass bob compact")
				l.ok(l.db.Vacuum(l.ctx))

				l.run()
				if step == "count" {
					l.ok(nil, l.Count(l.ctx, "z-fork"))
				} else {
					l.play("z-fork", "purge")
				}
				losses := l.db.Stats().Feeds["leaderboard"].Losses
				close(resume)
				synctest.Wait()
				assert.ElementsMatch(t, []string{"ANN:1", "BOB:1", "CAT:1"}, strings.Fields(l.best()))
				assert.EqualValues(t, 1, losses)
				l.close()
				assert.Contains(t, l.logged.String(), "has passed these archived records")
			})
		})
	}
}
