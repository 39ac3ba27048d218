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
