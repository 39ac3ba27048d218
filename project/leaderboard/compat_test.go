package leaderboard

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/project/leaderboard/testdata/release060"
)

// The example of release 0.6.0 and this package take turns on one file. Each counts every game
// again, so a marker that it does not find or misreads changes a score.
func TestKinds_AlternateWithTheExampleOfRelease060(t *testing.T) {
	turns := []struct {
		plays map[string]string
		want  string
	}{
		{map[string]string{"a": "ann", "b": "bob", "c": "ann delete", "d": "cy"}, "[{ANN 2 false} {BOB 1 true} {CY 1 false}]"},
		{map[string]string{"b": "undo ann", "c": "bob", "e": "bob delete compact"}, "[{ANN 3 false} {BOB 2 true} {CY 1 false}]"},
		{map[string]string{"b": "undo cy", "c": "delete cy", "e": "cy"}, "[{CY 4 false} {ANN 2 false} {BOB 2 true}]"},
		{map[string]string{"a": "erase", "e": "undo"}, "[{CY 3 false} {BOB 2 true}]"},
		{map[string]string{"f": "ann"}, "[{CY 3 false} {BOB 2 true}]"},
	}
	path := tempFile(t)
	for i, turn := range turns {
		l := setup{}.openGames(t, path)
		count, top := openRelease(&l, i%2 == 0)
		for id, steps := range turn.plays {
			l.play(id, steps)
		}
		for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
			require.NoError(t, count(id))
		}
		assert.Equal(t, asShownBy(i%2 == 0, turn.want), top(), "turn %d", i)
		assert.NotRegexp(t, "level=(WARN|ERROR)", l.logged.String(), "turn %d", i)
		l.close()
	}

	l := openLeague(t, path)
	l.play("", "sweep")
	assert.Equal(t, []string{"a", "b", "c", "d", "e", "f"}, l.markedGames())
	assert.Equal(t, Names{Scores: "score", Markers: "marker", Projection: "leaderboard"}, l.names)
}

// The two take turns after every step, so each meets the other's markers of unfinished and deleted
// games.
func TestKinds_AlternateWithinAGame(t *testing.T) {
	for steps, want := range map[string]string{
		"pass ann undo pass bob":       "[{BOB 1 true}]",
		"ann delete pass ann":          "[{ANN 2 false}]",
		"ann delete compact ann":       "[{ANN 2 false}]",
		"ann delete recover pass bob":  "[{BOB 1 true}]",
		"ann delete pass delete bob":   "[{ANN 1 false} {BOB 1 true}]",
		"ann delete bob undo pass ann": "[{ANN 2 false}]",
	} {
		for first := range 2 {
			engine := keptEngine{memory.New()}
			var got string
			for i, step := range strings.Fields(steps) {
				l := setup{options: savepoint.Options{Engine: engine}}.openGames(t, "")
				count, top := openRelease(&l, i%2 == first)
				l.play("g", step)
				require.NoError(t, count("g"))
				got = top()
				l.close()
			}
			assert.Equal(t, asShownBy((len(strings.Fields(steps))-1)%2 == first, want), got, "%s, with the example at step %d", steps, first)
		}
	}
}

// asShownBy removes the names from standings for the old example, which has only those that it has
// stored itself.
func asShownBy(old bool, standings string) string {
	if !old {
		return standings
	}
	return regexp.MustCompile(`[A-Z]`).ReplaceAllString(standings, "")
}

// openRelease opens the leaderboard of the old example, or else sets l.Board. top returns what bob
// sees.
func openRelease(l *league, old bool) (count func(id string) error, top func() string) {
	show := func(best any, err error) string {
		require.NoError(l.t, err)
		return asShownBy(old, fmt.Sprint(best))
	}
	if old {
		count, top, err := release060.Open(l.duels, func(d *duel) release060.Player { return release060.Player(duelWinner(d)) })
		require.NoError(l.t, err)
		return func(id string) error { return count(l.ctx, id) }, func() string { return show(top(l.ctx, 10, "bob")) }
	}
	var err error
	l.Board, err = New(l.duels, duelWinner, nil)
	require.NoError(l.t, err)
	return func(id string) error { return l.updateScores(l.ctx, id) }, func() string { return show(l.Top(l.ctx, 10, "bob")) }
}
