//go:build slow

package recorded_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// richOpening changes the rolls of the host, until the score has reached 20.
var richOpening = withRule(func(g *dice, player string, die int) error {
	if player == host && g.Scores[player] < 20 {
		die++
	}
	return rehearseForgetful(g, player, die)
})

// All moves fit into the budget, but "g" has far more than an equal share. The release
// changes only its first ones.
func TestBudget_AllMovesThatFit(t *testing.T) {
	for name, mode := range sampleModes {
		for _, finished := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/finished=", finished), func(t *testing.T) {
				long.Sample(t, name == "unrecorded" && finished)
				s := newStudio(t).deploy(0, mode, smallState, withToast, endsWithToast)
				moves := 0
				play := func(id, player string, rolls int) {
					s.playAtOnce(id, rolls, joined{player})
					moves += 1 + rolls
					if finished {
						s.playAtOnce(id, 0, toasted{})
						moves++
					}
				}
				play("g", host, 2000)
				for i, id := range rehearseIDs(30) {
					play(id, guest, 5*i)
				}
				for source, path := range s.sources() {
					rep, err := sampleRehearse(t, path, newRelease(0, mode, smallState, withToast, endsWithToast))
					require.NoError(t, err, source)
					assert.Empty(t, rep.Warnings, source)
					assert.Equal(t, moves, rep.Moves, source)

					_, err = sampleRehearse(t, path, newRelease(0, mode, richOpening, withToast, endsWithToast))
					assert.ErrorContains(t, err, `"g"`, source)
				}
			})
		}
	}
}

// No game is in play, and the finished ones exceed the budget. The only boast is an early move of
// the game that has finished first or last.
func TestBudget_RareEventOfAFinishedGame(t *testing.T) {
	keys := keystore.Dir(t.TempDir())
	erasable := func(r *release) {
		r.kind.Erasable = true
		r.options.KeyStore = keys
	}
	const games = 22
	for name, mode := range map[string]change{"recorded": func(*release) {}, "unrecorded": unrecorded, "erasable": erasable} {
		for _, boaster := range []int{0, games - 1} {
			t.Run(fmt.Sprint(name, "/", boaster), func(t *testing.T) {
				long.Sample(t, name == "unrecorded" && boaster == 0)
				with := func(boast change) []change { return []change{mode, smallState, withToast, endsWithToast, boast} }
				s := newStudio(t).deploy(0, with(withBoast)...)
				for i, id := range rehearseIDs(games) {
					opening := []savepoint.Event[dice]{joined{host}}
					if i == boaster {
						opening = append(opening, boasted{})
					}
					s.playAtOnce(id, 350, opening...).playAtOnce(id, 0, toasted{})
				}
				for source, path := range s.sources() {
					rep, err := sampleRehearse(t, path, newRelease(0, with(withBoast)...))
					require.NoError(t, err, source)
					assert.Empty(t, rep.Warnings, source)
					assert.InDelta(t, 5000, rep.Moves, 1500, source)

					_, err = sampleRehearse(t, path, newRelease(0, with(withLouder)...))
					assert.ErrorContains(t, err, "boasted", source)
				}
			})
		}
	}
}

// uploaded is a large event that leaves the state as it is.
type uploaded struct{ Picture string }

func (uploaded) Apply(*dice, savepoint.Meta) error { return nil }

// The first moves of a finished game are too large for an extract, which still has its last ones.
func TestBudget_LargeFinishedGameKeepsItsScoring(t *testing.T) {
	long.Sweep(t)
	withUpload := func(r *release) { r.kind.Events["uploaded"] = uploaded{} }
	s := newStudio(t).deploy(0, smallState, withUpload, withToast, endsWithToast)
	for _, e := range slices.Repeat([]uploaded{{strings.Repeat("x", 1<<19)}}, 33) {
		s.playAtOnce("g", 0, e)
	}
	s.playAtOnce("g", 250, joined{host}).playAtOnce("g", 0, toasted{})
	rep, err := sampleRehearse(t, s.sources()["extract"], newRelease(0, smallState, withUpload, withLouderToast, endsWithToast))
	require.ErrorContains(t, err, "toasted")
	assert.Less(t, rep.Moves, 250)
}

// Many games are in play, but they are all waiting for a second player.
func TestBudget_WaitingGamesLeaveItToFinishedOnes(t *testing.T) {
	s := newStudio(t).deploy(0, smallState, withToast, endsWithToast)
	for _, id := range rehearseIDs(30) {
		s.playAtOnce(id, 0, joined{host})
		s.playAtOnce("over-"+id, 10, joined{host}).playAtOnce("over-"+id, 0, toasted{})
	}
	for source, path := range s.sources() {
		rep, err := sampleRehearse(t, path, newRelease(0, smallState, withToast, endsWithToast))
		require.NoError(t, err, source)
		assert.Equal(t, 30+30*12, rep.Moves, source)
	}
}
