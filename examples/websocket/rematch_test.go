package main

import (
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

const rematchPath = "/tables/t/rematch"

func TestRematch(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	h := routes(t.Context(), games, settingsOf(t, nil))
	post := func(player string) int { return call(h, "POST", rematchPath, "", player).Code }
	get := func(player string) Rematch { return fetchJSON[Rematch](t, h, "GET", rematchPath, player) }
	assert.Equal(t, 404, post("ann"))
	startGame(t, games, "t", "ann", "bob", "kim")
	assert.Equal(t, 409, post("ann"))
	timeOutGame(t, games, "t")
	assert.Equal(t, 403, post("eve"))
	assert.Equal(t, Rematch{"", []string{}, true}, get("kim"))

	var clicks sync.WaitGroup
	for _, player := range []string{"ann", "bob", "ann", "bob"} {
		clicks.Go(func() { assert.Equal(t, 200, post(player)) })
	}
	clicks.Wait()
	offer := get("kim")
	assert.ElementsMatch(t, []string{"ann", "bob"}, offer.Names)
	assert.Equal(t, []bool{true, false, false}, []bool{offer.MayJoin, get("ann").MayJoin, get("eve").MayJoin})
	next, err := games.Load(t.Context(), offer.ID)
	require.NoError(t, err)
	assert.EqualValues(t, 3, next.Seq)
	assert.Equal(t, 600, next.Value.Seconds)

	for stranger := range maxSeats - 2 {
		_, err = games.Append(t.Context(), offer.ID, Joined{"stranger"}, savepoint.By(strconv.Itoa(stranger)))
		require.NoError(t, err)
	}
	assert.False(t, get("kim").MayJoin, "the table is full")
	_, err = games.Append(t.Context(), offer.ID, Started{}, savepoint.By(idOfSecret("ann")))
	require.NoError(t, err)
	assert.False(t, get("kim").MayJoin)
	assert.Equal(t, "there is no free seat\n", call(h, "POST", rematchPath, "", "kim").Body.String())

	_, err = games.Delete(t.Context(), offer.ID)
	require.NoError(t, err)
	assert.Equal(t, 200, post("kim"), "a deleted rematch is opened again")
	assert.Equal(t, []string{"kim"}, get("ann").Names)

	require.NoError(t, games.Purge(t.Context(), "t"))
	startGame(t, games, "t", "ann", "bob")
	timeOutGame(t, games, "t")
	assert.Empty(t, get("ann").ID, "another game with the same ID has its own rematch")
}

func TestRematch_CountsAsOneNewTable(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	h := routes(t.Context(), games, settingsOf(t, map[string]string{"MAX_NEW_TABLES": "1"}))
	for _, id := range []string{"t", "u"} {
		startGame(t, games, id, "ann", "bob")
		timeOutGame(t, games, id)
	}
	assert.Equal(t, 200, call(h, "POST", rematchPath, "", "ann").Code)
	assert.Equal(t, 200, call(h, "POST", rematchPath, "", "bob").Code)
	assert.Equal(t, 429, call(h, "POST", "/tables/u/rematch", "", "ann").Code)
	assert.Equal(t, 429, call(h, "POST", "/tables?seconds=9", "", "ann").Code)
}
