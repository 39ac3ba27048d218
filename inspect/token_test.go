package inspect_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
)

var token = strings.TrimPrefix(inspect.URL(""), "?token=")

// A request from this host is no better than any other, because a proxy may have sent it.
func TestToken_GuardsEveryAddress(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "secret-table", 3)
	h := inspect.Handler(db, inspect.Options{Actions: func(*http.Request) (string, bool) { return "operator", true }})
	send := func(h http.Handler, method, address string, header http.Header) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(method, "http://localhost/x/"+address, nil), httptest.NewRecorder()
		r.RemoteAddr, r.Header = "127.0.0.1:9", header
		h.ServeHTTP(w, r)
		return w
	}
	_, list, _ := strings.Cut(strings.TrimSpace(get(h, "none").Body.String()), "use one of ")
	views := append(strings.Split(list, ", "), "")
	require.Contains(t, views, "download")
	for _, view := range views {
		address := view + "?kind=tables&id=secret-table&poll"
		for _, wrong := range []string{"", "&token=", "&token=" + token[1:], "&token=" + token + "A"} {
			for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost} {
				w := send(h, method, address+wrong, http.Header{"Cookie": {"token=" + token}})
				assert.Equal(t, http.StatusForbidden, w.Code, "%s %s%s", method, address, wrong)
				assert.Contains(t, w.Body.String(), "inspect.URL")
			}
		}
		browser := http.Header{"Accept": {"text/html"}}
		assert.NotContains(t, send(h, http.MethodGet, address, browser).Body.String(), "secret-table")
		assert.Equal(t, http.StatusForbidden, send(h, http.MethodGet, address+"&json", browser).Code)

		for _, w := range []*httptest.ResponseRecorder{
			send(h, http.MethodGet, inspect.URL(address), http.Header{}),
			send(h, http.MethodGet, address, http.Header{"Savepoint-Token": {token}}),
		} {
			assert.NotEqual(t, http.StatusForbidden, w.Code, view)
			assert.Equal(t, "no-referrer", w.Header().Get("Referrer-Policy"))
			assert.Empty(t, w.Header().Get("Set-Cookie"))
			assert.NotContains(t, fmt.Sprint(w.Header(), w.Body), token)
		}
	}

	for _, allow := range []bool{false, true} { // Allow decides alone, also for the page's files.
		h := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return allow }})
		for _, address := range []string{"", inspect.URL(""), "app.js"} {
			assert.Equal(t, allow, send(h, http.MethodGet, address, http.Header{}).Code == http.StatusOK, address)
		}
	}
}
