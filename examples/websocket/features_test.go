package main

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

func idOfSecret(secret string) string { return playerOf(&http.Request{Header: cookie(secret)}) }

// startGame seats players whose names are also their secrets, and starts their game.
func startGame(t *testing.T, games *savepoint.Store[Game], id string, names ...string) {
	play := func(name string, e savepoint.Event[Game]) {
		_, err := games.Append(t.Context(), id, e, savepoint.By(idOfSecret(name)))
		require.NoError(t, err)
	}
	play(names[0], Opened{600})
	for _, name := range names {
		play(name, Joined{name})
	}
	play(names[0], Started{})
}

// timeOutGame lets the time run out until the last seat has won.
func timeOutGame(t *testing.T, games *savepoint.Store[Game], id string) {
	for h := (savepoint.Head{}); h.Phase != finalPhase; {
		var err error
		h, err = games.Append(t.Context(), id, TimedOut{})
		require.NoError(t, err)
	}
}

// These games are in the file of fileOfVersion10.
const (
	finishedIn10 = "NTULJAPIJBRZ"
	inPlayIn10   = "I4ZH222XM435"
)

// fileOfVersion10 returns the path of a file that the example of savepoint 0.5.0 has written. Its
// games have version 1.0, which lacked Began.
func fileOfVersion10(t *testing.T) string {
	file, err := os.Open("testdata/version-1.0.gz")
	require.NoError(t, err)
	defer file.Close()
	packed, err := gzip.NewReader(file)
	require.NoError(t, err)
	data, err := io.ReadAll(packed)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), databaseFile)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

func fetchJSON[T any](t *testing.T, h http.Handler, method, target, secret string) (result T) {
	t.Helper()
	w := call(h, method, target, "", secret)
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &result))
	return result
}

// An erased player has the empty ID, as a visitor without a cookie does.
func TestFeatures_NobodyInheritsAnErasedSeat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "dice.db")
	games := openGames(t, path, nil)
	startGame(t, games, "t", "ann", "bob")
	timeOutGame(t, games, "t")
	require.NoError(t, games.DB().Close())
	redact := []string{"redact", path, "dice/t", "3", "-actor", "-yes"}
	require.Zero(t, cli.Run(t.Context(), redact, nil, t.Output(), t.Output(), cli.Kind(kind(nil))))

	h := routes(t.Context(), openGames(t, path, nil), settingsOf(t, nil))
	for _, route := range []string{"GET /tables", "GET /tables/t/replay", "GET /tables/t/rematch", "POST /tables/t/rematch"} {
		method, target, _ := strings.Cut(route, " ")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, target, nil))
		assert.Equal(t, call(h, method, target, "", "eve").Body.String(), w.Body.String(), route)
	}
}
