package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// The moves that are made after the server has started do not change where a game resumed.
func TestResumed(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	games, err := savepoint.Register(db, stored.Kind())
	require.NoError(t, err)
	join := func(id string, seat int) {
		_, err := games.Append(t.Context(), id, stored.Event(game.Joined{Seat: seat, Name: string(rune('A' + seat))}))
		require.NoError(t, err)
	}
	join("old", 0)
	join("old", 1)
	h := Handler(games, Clock{}, "")
	join("old", 2)
	join("new", 0)
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}

	assert.JSONEq(t, `{"Move": 2}`, get("/resumed?id=old").Body.String())
	assert.JSONEq(t, `{"Move": 0}`, get("/resumed?id=new").Body.String())
	assert.Equal(t, http.StatusNotFound, get("/resumed?id=none").Code)
	assert.Contains(t, get("/look?id=old").Body.String(), `"Durable":false`)
}
