package inspect_test

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestPage_Silence takes the server of an open page down, brings it back, and closes its database.
// The page reports each change, and a request made during the outage is eventually answered.
func TestPage_Silence(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("the page runs in node here, and there is none")
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("page")))
	script, err := os.ReadFile("testdata/page.js")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "test.js"), script, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type": "module"}`), 0o600))

	db, s := tables(t)
	bet(t, s, "a", 2)
	// The server keeps its port during the outage, so that no other program can take it.
	var down atomic.Bool
	handler := inspect.Handler(db, inspect.Options{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler) // closes the connection without a response
		}
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()
	ctx := long.Context(t) // in case the page prints nothing
	page := exec.CommandContext(ctx, node, "--no-experimental-webstorage", filepath.Join(dir, "test.js"), inspect.URL(server.URL+"/"))
	page.Stderr = os.Stderr
	out, err := page.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, page.Start())
	defer func() { _ = page.Process.Kill(); _ = page.Wait() }()
	lines := bufio.NewScanner(out)
	says := func(want ...string) {
		t.Helper()
		var got []string
		for len(got) < len(want) && lines.Scan() {
			got = append(got, lines.Text())
		}
		assert.NoError(t, lines.Err())
		assert.ElementsMatch(t, want, got)
	}
	says("hears")
	down.Store(true)
	says("silent: ")
	down.Store(false)
	says("back", "asked: :memory:")
	require.NoError(t, db.Close())
	says("silent: closed")
}
