package inspect_test

import (
	"bufio"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/long"
)

// TestPage_Silence stops the server of an open page, restarts it, and closes its database. The page
// reports each change, and a request made while the server was down is eventually answered.
func TestPage_Silence(t *testing.T) {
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
	serve := func(address string) (*http.Server, string) {
		l, err := net.Listen("tcp", address)
		require.NoError(t, err)
		s := &http.Server{Handler: inspect.Handler(db, inspect.Options{})}
		go func() { _ = s.Serve(l) }() // ends with Close
		return s, l.Addr().String()
	}
	server, address := serve("127.0.0.1:0")
	ctx := long.Context(t) // in case the page prints nothing
	page := exec.CommandContext(ctx, node, filepath.Join(dir, "test.js"), "http://"+address+"/")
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
	require.NoError(t, server.Close())
	says("silent: ")
	server, _ = serve(address)
	defer func() { assert.NoError(t, server.Close()) }()
	says("back", "asked: :memory:")
	require.NoError(t, db.Close())
	says("silent: closed")
}
