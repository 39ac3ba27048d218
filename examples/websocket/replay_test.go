package main

import (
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
