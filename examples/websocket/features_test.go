package main

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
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

func fetchJSON[T any](t *testing.T, h http.Handler, method, target, secret string) (result T) {
	t.Helper()
	w := call(h, method, target, "", secret)
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &result))
	return result
}
