package inspect_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
)

// A game that takes the ID of a purged one does not continue its timeline, whatever its length.
func TestFollow_Successor(t *testing.T) {
	for _, moves := range []int{2, 3, 4} {
		synctest.Test(t, func(t *testing.T) {
			db, s := tables(t)
			time.Sleep(1234 * time.Microsecond)
			bet(t, s, "a", 3)
			h := inspect.Handler(db, inspect.Options{})
			created := decodeResponse[struct{ Head struct{ Created string } }](t, get(h, "timeline", "kind", "tables", "id", "a")).Head.Created
			poll := func(created string) *httptest.ResponseRecorder {
				return get(h, "follow", "kind", "tables", "id", "a", "after", "3", "created", created, "poll", "")
			}
			assert.JSONEq(t, `{}`, poll(created).Body.String())
			assert.Equal(t, http.StatusBadRequest, poll("yesterday").Code)

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			stream, ended := httptest.NewRecorder(), make(chan struct{})
			go func() {
				defer close(ended)
				h.ServeHTTP(stream, httptest.NewRequestWithContext(ctx, http.MethodGet, inspect.URL("/follow?kind=tables&id=a&after=3"), nil))
			}()
			time.Sleep(time.Millisecond)
			require.NoError(t, s.Purge(t.Context(), "a"))
			bet(t, s, "a", moves)

			assert.JSONEq(t, fmt.Sprintf(`{"reset":%d}`, moves), poll(created).Body.String())
			<-ended
			assert.Contains(t, stream.Body.String(), "event: reset")
			assert.NotContains(t, stream.Body.String(), "event: records")
		})
	}
}
