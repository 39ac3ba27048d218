package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestRoutes_Lobby(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	url := serveTable(t, games)
	require.Empty(t, ask(t, url, "ann", "1", join))
	require.Empty(t, ask(t, url, "bob", "1", join))
	require.Empty(t, ask(t, url, "bob", "2", `{"Type": "start"}`))
	h := routes(t.Context(), games, settingsOf(t, map[string]string{"MAX_NEW_TABLES": "1"}))
	id := call(h, "POST", "/tables?seconds=9", "", "eve").Header().Get("Location")[len("/?table="):]
	assert.Equal(t, 429, call(h, "POST", "/tables?seconds=9", "", "eve").Code)
	assert.JSONEq(t, `[
		{"ID": "`+id+`", "Phase": "open", "Names": [], "Free": 6, "Seconds": 9, "Yours": false},
		{"ID": "t", "Phase": "playing", "Names": ["Kim", "Kim"], "Free": 0, "Seconds": 3600, "Yours": false}
	]`, call(h, "GET", "/tables", "", "eve").Body.String())
	assert.Contains(t, fetchJSON[[]Listing](t, h, "GET", "/tables", "ann"),
		Listing{ID: "t", Phase: "playing", Names: []string{"Kim", "Kim"}, Seconds: 3600, Yours: true})
}

func TestRoutes_Private(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	public := settingsOf(t, nil).start(t.Context(), games)
	local, locked := privateRoutes(games, ""), privateRoutes(games, "secret")
	for path, status := range map[string]int{"/readyz": 200, "/livez": 200, "/healthz": 200, "/metrics": 200, "/inspect/": 403} {
		assert.Equal(t, 404, call(public, "GET", path, "192.0.2.1", "").Code, path)
		assert.Equal(t, status, call(local, "GET", path, "192.0.2.1", "").Code, path)
	}
	for password, status := range map[string]int{"": 401, "wrong": 401, "secret": 200} {
		assert.Equal(t, status, call(locked, "GET", "/inspect/", "192.0.2.1", password).Code)
	}
}

func TestRoutes_InspectorNames(t *testing.T) {
	g := Game{Seats: []Seat{{Player: "a", Name: "Kim"}, {Player: "b", Name: "Kim"}, {Player: "c", Name: "Kim (2)"}}}
	assert.Equal(t, map[string]string{"Kim": "a", "Kim (2)": "b", "Kim (2) (2)": "c"}, playersByName(&g))

	games := openGames(t, savepoint.Memory, nil)
	startGame(t, games, "t", "ann", "bob")
	w := call(privateRoutes(games, "secret"), "GET", "/inspect/machine?kind=dice&id=t&as=bob", "", "secret")
	assert.Regexp(t, `"You":\s*1`, w.Body.String())
}
