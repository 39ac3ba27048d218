package browsertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
)

// TestPage_Token opens the printed address once. The inspector then works in every window, and the
// token is neither in the address bar nor in a request to another port of the host.
func TestPage_Token(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(5))
	server := httptest.NewServer(inspect.Handler(c.db, inspect.Options{}))
	t.Cleanup(func() { _ = server.Config.Close() })
	printed := inspect.URL(server.URL + "/")
	_, token, _ := strings.Cut(printed, "token=")

	b.open(server.URL + "/" + gamePath("game"))
	b.sees(".notice", "open the address that the server has printed")
	operator := b.window()
	operator.open(printed)
	operator.sees("a", "game")
	assert.Equal(t, server.URL+"/", value[string](operator, `location.href`))
	b.isAt(5)
	b.until(`!probe.find('.notice', 'token')`)

	b.open(server.URL + "/" + gamePath("game"))
	b.isAt(5)
	saved := b.download()
	assert.True(t, json.Valid(saved))
	assert.NotContains(t, string(saved), token)
	b.until(script(`!document.body.innerHTML.includes(%s)`, token))

	var received atomic.Pointer[string]
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received.CompareAndSwap(nil, new(fmt.Sprint(r.URL, r.Header)))
		fmt.Fprint(w, "another site")
	}))
	defer other.Close()
	b.open(printed)
	value[string](b, script(`location.href = %s`, other.URL))
	b.sees("body", "another site")
	require.NotNil(t, received.Load())
	assert.NotContains(t, *received.Load(), token)
	assert.Zero(t, value[int](b, `localStorage.length`))
}

// TestTable_Token follows the example's link to the inspector, after opening its printed address.
func TestTable_Token(t *testing.T) {
	b := newTab(t)
	server := launch(t, "liaptui", "-db", newPath(t), "-http", "localhost:0", "-tables", "1", "-games", "1", "-pace", "0")
	b.open(server.prints(`http://\S+`))
	b.until(`location.search === ''`)
	b.click("a", "All games in the inspector")
	b.sees("a", "t0001-g0001")
}

// TestPage_Successor follows a game that is purged, and replaced by one with as many moves.
func TestPage_Successor(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(5))
	b.open(c.page(inspect.Options{}) + gamePath("game"))
	b.isAt(5)
	b.until(`!!(window.before = probe.find('.title span', 'moves'))`)
	require.NoError(t, c.games.Purge(t.Context(), "game"))
	c.play("game", move(5))
	b.until(`!before.isConnected`)
	b.showsMove(c, "game", 5)
}
