package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestMyTables(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	startGame(t, games, "early", "ann", "bob")
	for i := range finishedListed + 1 {
		startGame(t, games, fmt.Sprint("over", i), "ann", "bob")
		timeOutGame(t, games, fmt.Sprint("over", i))
	}
	for i := range lobbySize {
		startGame(t, games, fmt.Sprint("other", i), "eve", "kim")
	}
	startGame(t, games, "late", "ann", "bob")
	h := routes(t.Context(), games, settingsOf(t, nil))
	list := func(viewer string) (ids []string) {
		for _, l := range fetchJSON[[]Listing](t, h, "GET", "/tables", viewer) {
			ids = append(ids, l.ID)
		}
		return ids
	}
	public := list("stranger")
	require.Len(t, public, lobbySize)
	assert.Equal(t, "late", public[0])
	assert.NotContains(t, public, "early")
	own := []string{"late", "early", "over5", "over4", "over3", "over2", "over1"}
	assert.Equal(t, append(own, public[1:]...), list("ann"))
}
