package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// TestInspector_Tabs checks that a starting server gets the file within its default LockTimeout,
// however many tabs are following it.
func TestInspector_Tabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "games.db")
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		c := newCall(&program{}, nil, io.Discard, io.Discard)
		c.args = []string{path}
		p := &inspector{c: c, ctx: t.Context()}
		defer p.close()

		ctx, closeTabs := context.WithCancel(t.Context())
		var tabs sync.WaitGroup
		for range 3 {
			tabs.Go(func() { assert.Positive(t, followLive(ctx, p), "the tab has received updates") })
			time.Sleep(150 * time.Millisecond)
		}
		time.Sleep(2 * turnsApart)
		db, err = savepoint.Open(path, nil)
		closeTabs()
		tabs.Wait()
		require.NoError(t, err)
		require.NoError(t, db.Close())
	})
}

// followLive reopens the stream of live updates until ctx is done, as a browser tab does. It
// returns the number of updates.
func followLive(ctx context.Context, h http.Handler) (updates int) {
	for ctx.Err() == nil {
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, inspect.URL("/live"), nil)
		h.ServeHTTP(w, r)
		if w.Code != http.StatusOK {
			return 0
		}
		updates += strings.Count(w.Body.String(), "event: overview")
	}
	return updates
}
