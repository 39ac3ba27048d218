package operations_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Head_Inspected views a machine with a corrupt head in the inspector. It is listed with
// its error, and its records are shown.
func TestDamage_Head_Inspected(t *testing.T) {
	k := ledger.Kind(5)
	path := ledger.File(t, k, nil, 12, "a", "b", "c")
	dbfile.CorruptValues(t, path, "machines", "b")
	db, _ := ledger.Reopen(t, path, k, nil)
	page := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	get := func(view string) string {
		w := httptest.NewRecorder()
		page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+view, nil))
		assert.Equal(t, http.StatusOK, w.Code, view)
		return w.Body.String()
	}
	assert.Contains(t, get("machines"), `{"kind":"ledger","id":"b","problem":"corrupt: head`)
	line := get("timeline?kind=ledger&id=b")
	assert.Contains(t, line, `"runs":[[1,12]]`)
	assert.Contains(t, line, `"problem":"`)
	state := get("states?kind=ledger&id=b&at=12")
	assert.Contains(t, state, `"problem":"`)
	assert.Contains(t, state, `"event":"booked"`)
}

// TestDamage_Event_Inspected reads the report of a quarantined machine in the inspector, and ends
// the quarantine there.
func TestDamage_Event_Inspected(t *testing.T) {
	k := ledger.Kind(5)
	k.Strategy = savepoint.EventSourced
	path := ledger.File(t, k, nil, 12, "a")
	dbfile.CorruptValues(t, path, "events", "a", 9)
	db, s := ledger.Reopen(t, path, k, nil)
	page := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }, Actions: func(*http.Request) (string, bool) { return "", true }})
	ask := func(method, address, body string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, address, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		page.ServeHTTP(w, r)
		assert.Equal(t, http.StatusOK, w.Code, w.Body)
		return w.Body.String()
	}
	_, err := s.Load(t.Context(), "a")
	assert.ErrorIs(t, err, savepoint.ErrQuarantined)
	assert.Regexp(t, `corrupt.*"since":.*"head":12,"good":8,"intact":3`, ask("GET", "/quarantine?kind=ledger&id=a", ""))
	assert.Regexp(t, `(?s)"problem":.*"seq":12.*"damaged":\["`, ask("GET", "/download?kind=ledger&id=a", ""))
	assert.Contains(t, ask("GET", "/days?all", ""), `"lost":1`)
	ask("POST", "/action", `{"action":"revert","kind":"ledger","id":"a","at":8,"head":12,"reason":"a bad disk"}`)
	assert.Empty(t, db.Quarantined())
	assert.Equal(t, "{}\n", ask("GET", "/quarantine?kind=ledger&id=a", ""))
}
