package leaderboard

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/project/leaderboard/testdata/release060"
)

// seated reads a winner of the form ID=NAME.
func seated(d *duel) Player {
	id, name, _ := strings.Cut(d.Winner, "=")
	return Player{ID: id, Name: name}
}

// redact replaces the winner in the first record of a game.
func (l league) redact(id, winner string) {
	l.ok(nil, l.duels.Redact(l.ctx, id, []uint64{1}, func(r *savepoint.Record[duel]) error {
		r.Event = duelWon{winner}
		return nil
	}))
}

// stored returns the IDs and the states of everything that the leaderboard has stored.
func (l league) stored() string {
	var all strings.Builder
	for _, kind := range []string{l.names.Scores, l.names.Markers} {
		for head, err := range l.db.List(l.ctx, kind, everyGame) {
			l.ok(nil, err)
			for state, err := range l.db.States(l.ctx, kind, head.ID, savepoint.Latest()) {
				l.ok(nil, err)
				fmt.Fprintln(&all, head.ID, state.Value)
				break
			}
		}
	}
	return all.String()
}

func TestTop_ShowsNoErasedName(t *testing.T) {
	path := tempFile(t)
	l := setup{winner: seated}.open(t, path)
	l.play("first", "1=Annie count compact")
	l.play("second", "1=Ann count delete")
	l.play("third", "1=Anna count")
	assert.Equal(t, "Anna:3", l.shown())
	assert.NotContains(t, l.stored(), "Ann")

	l.redact("third", "1=anonymous")
	assert.Equal(t, "anonymous:3", l.shown())
	l.play("third", "purge 2=Bob count")
	assert.Equal(t, "Ann:3 Bob:1", l.shown(), "an earlier win stands in")
	l.close()

	l.command("purge", path, "duel/second", "-yes", "-uncounted")
	l = setup{winner: seated}.open(t, path)
	assert.Equal(t, "Annie:3 Bob:1", l.shown())
	l.play("first", "purge sweep")
	assert.Equal(t, ":3 Bob:1", l.shown())
	assert.NotRegexp(t, "Ann|first|second", l.stored())

	best, err := l.TopWithNames(l.ctx, 1, "1", func(id string) (string, error) { return "player " + id, nil })
	require.NoError(t, err)
	assert.Equal(t, []Standing{{Name: "player 1", Wins: 3, You: true}}, best)
}

func TestTop_NamesThatAnEarlierReleaseHasStored(t *testing.T) {
	for step, do := range map[string]func(league){
		"sweep":  func(l league) { l.play("", "sweep") },
		"purge":  func(l league) { l.play("spare", "purge") },
		"redact": func(l league) { l.redact("spare", "1=Ann") },
	} {
		path := tempFile(t)
		l := setup{}.openGames(t, path)
		count, _, err := release060.Open(l.duels, func(d *duel) release060.Player { return release060.Player(seated(d)) })
		require.NoError(t, err)
		for id, steps := range map[string]string{"spare": "1=Ann", "gone": "3=Cy", "reused": "2=Bob delete 1=Ann", "b": "1=Ann", "c": "3=Cy"} {
			l.play(id, steps)
			l.ok(nil, count(l.ctx, id))
		}
		l.play("gone", "purge")
		l.redact("c", "3=")
		l.close()

		l = setup{winner: seated}.open(t, path)
		assert.Equal(t, "Ann:3 :2 Bob:1", l.shown(), step)
		require.Contains(t, l.stored(), "Cy")
		do(l)
		assert.NotRegexp(t, "Ann|Bob|Cy", l.stored(), step)
		assert.Equal(t, "Ann:3 :2 Bob:1", l.shown(), step)
		l.close()
	}
}

func TestImport_APurgedGameCountsOnce(t *testing.T) {
	for _, c := range []struct{ exported, later, imported, want string }{
		{"ann", "count purge", "sweep", "ANN:1"},
		{"ann", "count purge sweep", "sweep", "ANN:1"},
		{"ann delete bob", "count purge sweep", "sweep", ":1 BOB:1"},
		{"ann", "count purge sweep", "undo bob count", "BOB:1"},
		{"pass", "pass ann count purge", "bob count", "BOB:1"},
		{"pass", "pass ann count purge sweep", "bob count", "BOB:1"},
	} {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("g", c.exported)
		l.close()
		export := path + ".jsonl"
		require.NoError(t, os.WriteFile(export, l.command("export", path, "-kind", "duel"), 0o600))
		l = openLeague(t, path)
		l.play("g", c.later)
		l.close()
		l.command("import", path, export)
		l = openLeague(t, path)
		l.play("g", c.imported)
		l.play("g", "sweep count")
		assert.Equal(t, c.want, l.shown(), "%+v", c)
		l.close()
	}
}

func TestPurge_TheCommandLosesNoWin(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	l.play("read", "ann")
	l.catchUp()
	l.play("unread", "ann")
	l.play("reused", "bob delete pass")
	l.play("playing", "pass")
	l.close()
	purge := func(id string) string {
		var problems bytes.Buffer
		if cli.Run(l.ctx, []string{"purge", path, "duel/" + id, "-yes"}, nil, io.Discard, &problems, cli.Kind(duelKind)) == 0 {
			return ""
		}
		return problems.String()
	}
	assert.Contains(t, purge("unread"), "start the server")
	assert.Contains(t, purge("reused"), "-uncounted")
	assert.Empty(t, purge("read"))
	assert.Empty(t, purge("playing"))

	l = openLeague(t, path)
	l.catchUp()
	l.close()
	assert.Empty(t, purge("unread"))
	assert.Empty(t, purge("reused"))
	assert.Equal(t, "ANN:2 BOB:1", openLeague(t, path).best())
}
