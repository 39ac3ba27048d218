package inspect_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/inspect"
)

func TestHandler_OtherSitesMayOnlyLink(t *testing.T) {
	db, _ := tables(t)
	page := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	for _, site := range []string{"cross-site", "same-site"} {
		for _, dest := range []string{"document", "iframe", "frame", "object", "embed", "fencedframe", ""} {
			r, w := httptest.NewRequest(http.MethodGet, "/download", nil), httptest.NewRecorder()
			r.Header = http.Header{"Sec-Fetch-Site": {site}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Dest": {dest}}
			page.ServeHTTP(w, r)
			assert.Equal(t, dest != "document", w.Code == http.StatusForbidden, "%s, %q: status %d", site, dest, w.Code)
		}
	}
}

func TestHandler_RefusalNamesAllow(t *testing.T) {
	db, _ := tables(t)
	w := get(inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return false }}), "")
	assert.Equal(t, http.StatusForbidden, w.Code)
	assert.Equal(t, "the server's inspect.Options.Allow rejected this request\n", w.Body.String())
}
