package main

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
)

const replayPath = "/tables/t/replay"

func TestReplay(t *testing.T) {
	games := openGames(t, savepoint.Memory, &savepoint.Options{Archive: archive.Dir(t.TempDir())})
	h := routes(t.Context(), games, settingsOf(t, nil))
	startGame(t, games, "t", "ann", "bob")
	assert.Equal(t, 409, call(h, "GET", replayPath, "", "ann").Code)
	_, err := games.Append(t.Context(), "t", Opened{600}) // No view shows this move.
	require.NoError(t, err)
	timeOutGame(t, games, "t")

	for viewer, own := range map[string]int{"ann": 0, "bob": 1, "eve": -1} {
		frames := fetchJSON[[]Table](t, h, "GET", replayPath, viewer)
		require.Len(t, frames, 4+diceEach)
		for i, frame := range frames {
			assert.Equal(t, i, len(frame.Cups)+frame.Turn)
			for seat, cup := range frame.Cups {
				for _, face := range cup.Dice {
					assert.Equal(t, seat == own && frame.Turn > 0, face > 0, "%s sees seat %d", viewer, seat)
				}
			}
		}
		_, err = games.Compact(t.Context(), "t", savepoint.Latest())
		require.NoError(t, err)
		assert.Equal(t, frames, fetchJSON[[]Table](t, h, "GET", replayPath, viewer), "from the archive")
	}
}

func TestReplay_RemovedMoves(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	h := routes(t.Context(), games, settingsOf(t, nil))
	startGame(t, games, "t", "eve", "kim")
	_, err := games.Delete(t.Context(), "t")
	require.NoError(t, err)
	assert.Equal(t, 404, call(h, "GET", replayPath, "", "ann").Code)

	startGame(t, games, "t", "ann", "bob")
	timeOutGame(t, games, "t")
	assert.Len(t, fetchJSON[[]Table](t, h, "GET", replayPath, "ann"), 4+diceEach, "without the deleted game")

	_, err = games.Compact(t.Context(), "t", savepoint.Latest())
	require.NoError(t, err)
	assert.Equal(t, 410, call(h, "GET", replayPath, "", "ann").Code, "there is no archive")
}

// The moves of version 1.0 now set Began, but no state that the version has stored contradicts that.
func TestReplay_Version10(t *testing.T) {
	h := routes(t.Context(), openGames(t, fileOfVersion10(t), nil), settingsOf(t, nil))
	frames := fetchJSON[[]Table](t, h, "GET", "/tables/"+finishedIn10+"/replay", "ann")
	assert.Len(t, frames, 18)
}

// A shortOpened is Opened with the rule of an earlier release, which halved the length of a turn.
type shortOpened Opened

func (e shortOpened) Apply(g *Game, _ savepoint.Meta) error { g.Seconds = e.Seconds / 2; return nil }

// afterChangedRule returns the server for a file with a game that the earlier release has finished.
func afterChangedRule(t *testing.T, recorded bool) http.Handler {
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	earlier := kind(db)
	if !recorded {
		earlier.Recorded, earlier.Unrecorded = false, true
	}
	earlier.Version, earlier.Events["opened"] = savepoint.V(1, 0, 0), shortOpened{}
	games, err := savepoint.Register(db, earlier)
	require.NoError(t, err)
	for _, move := range []struct {
		player string
		event  savepoint.Event[Game]
	}{{"ann", shortOpened{600}}, {"ann", Joined{"Ann"}}, {"bob", Joined{"Bob"}}, {"ann", Started{}}} {
		_, err := games.Append(t.Context(), "t", move.event, savepoint.By(idOfSecret(move.player)))
		require.NoError(t, err)
	}
	timeOutGame(t, games, "t")
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, nil)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	current := kind(db)
	if !recorded {
		current.ReplaysFrom = current.Version
	}
	games, err = savepoint.Register(db, current)
	require.NoError(t, err)
	return routes(t.Context(), games, settingsOf(t, nil))
}

func TestReplay_ChangedRule(t *testing.T) {
	frames := fetchJSON[[]Table](t, afterChangedRule(t, true), "GET", replayPath, "ann")
	require.Len(t, frames, 4+diceEach)
	for _, frame := range frames {
		assert.Equal(t, 300, frame.Seconds)
	}
}

func TestReplay_ChangedRuleBeforeRecorded(t *testing.T) {
	h := afterChangedRule(t, false)
	assert.Equal(t, 410, call(h, "GET", replayPath, "", "ann").Code)
	assert.Len(t, fetchJSON[[]any](t, h, "GET", "/leaderboard?table=t", "ann"), 1)
	assert.Equal(t, 200, call(h, "POST", "/tables/t/rematch", "", "ann").Code)
}
