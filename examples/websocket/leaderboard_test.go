package main

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestLeaderboard(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	stopped, stop := context.WithCancel(t.Context())
	stop() // The projection does not run, so only the request can count the game.
	h := routes(stopped, games, settingsOf(t, nil))
	get := func(table, visitor string) string {
		return call(h, "GET", "/leaderboard?table="+table, "", visitor).Body.String()
	}
	startGame(t, games, "t", "ann", "bob")
	for _, table := range []string{"t", "", "unknown", "%00", strings.Repeat("x", 2000)} {
		assert.JSONEq(t, `[]`, get(table, "bob"))
	}
	timeOutGame(t, games, "t")
	assert.JSONEq(t, `[{"Name": "bob", "Wins": 1, "You": true}]`, get("t", "bob"))
	assert.JSONEq(t, `[{"Name": "bob", "Wins": 1, "You": false}]`, get("", "ann"))
}
