package inspect_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/inspect"
)

func TestErrors_DoNotRepeatALongRequest(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, document.Kind("doc"))
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "g", savepoint.Doc{"A": 1})
	require.NoError(t, err)
	h := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})

	long := strings.Repeat("x", 20_000)
	addresses := []string{long}
	for _, page := range []string{"machine", "machines", "records", "find", "states", "timeline"} {
		for _, name := range []string{"kind", "id", "at", "from", "where", "since", "next", "phase"} {
			addresses = append(addresses, page+"?"+name+"="+long+"&kind=doc&id=g")
		}
	}
	for _, address := range addresses {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+address, nil))
		if w.Code != http.StatusOK {
			assert.Less(t, w.Body.Len(), 2500, "%.30s", address)
		}
	}
}
