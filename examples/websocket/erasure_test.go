package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/coder/websocket/wsjson"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
)

// TestErasure follows docs/PRIVACY.md on a running server, with a command that lacks the game's
// types. The player has won an archived game, and sits in another, whose first records are archived.
func TestErasure(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no admin socket")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience)
	defer cancel()
	path := filepath.Join(t.TempDir(), "dice.db")
	games := openGames(t, path, &savepoint.Options{Admin: true, Archive: archive.Dir(t.TempDir())})
	site := routes(ctx, games, settingsOf(t, nil))
	startGame(t, games, "won", "ann", "leaver")
	timeOutGame(t, games, "won")
	startGame(t, games, "playing", "leaver", "ann")
	for _, page := range []string{"/leaderboard?table=won", "/tables/won/replay"} {
		require.Contains(t, call(site, "GET", page, "", "ann").Body.String(), "leaver")
	}
	for _, id := range []string{"won", "playing"} {
		_, err := games.Compact(ctx, id, savepoint.Latest())
		require.NoError(t, err)
	}
	server := httptest.NewServer(site)
	defer server.Close()
	conn, err := dial(ctx, server.URL+"/tables/playing", "ann")
	require.NoError(t, err)
	defer conn.CloseNow()
	nextView := func() string {
		for {
			var m message
			require.NoError(t, wsjson.Read(ctx, conn, &m))
			if m.View != nil {
				return string(m.View)
			}
		}
	}
	require.Contains(t, nextView(), "leaver")

	command := func(name string, args ...string) string {
		var out strings.Builder
		require.Zero(t, cli.Run(ctx, append([]string{name, path}, args...), nil, &out, t.Output()))
		return out.String()
	}
	player := idOfSecret("leaver")
	var records []struct {
		ID, Event string
		Seq       uint64
	}
	require.NoError(t, json.Unmarshal([]byte(command("query", "-archived", "-actor", player, "-n", "0", "-json")), &records))
	require.Len(t, records, 4)
	for _, r := range records {
		command("compact", r.ID, "-undo")
		if r.Event == "joined" {
			command("redact", r.ID, fmt.Sprint(r.Seq), "-clear", "Name", "-yes")
		}
		command("redact", r.ID, fmt.Sprint(r.Seq), "-actor", "-yes")
	}
	command("set", "score/"+player, "Erased=true", "Wins=0", `Name=""`, "-yes")

	assert.NotContains(t, nextView(), "leaver", "an open page")
	assert.NotContains(t, command("query", "-archived", "-n", "0", "-json"), player)
	assert.NotContains(t, command("ls", "dice", "-label", playerLabel(player)), "dice")
	timeOutGame(t, games, "playing")
	for _, page := range []string{"/leaderboard?table=won", "/tables/won/replay", "/tables/playing/replay", "/tables"} {
		w := call(site, "GET", page, "", "ann")
		assert.Equal(t, 200, w.Code, page)
		assert.NotContains(t, w.Body.String(), "leaver", page)
	}
	assert.NotContains(t, command("export"), "leaver")
}
