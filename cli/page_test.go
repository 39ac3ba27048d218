//go:build slow

package cli_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// served runs the page command. It returns a function that fetches a path from the inspector, and
// one that stops the command as Ctrl-C does.
func served(t *testing.T, path string, options ...cli.Option) (get func(string) string, end func() int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- cli.Run(ctx, []string{"page", path}, nil, w, io.Discard, options...)
		w.Close()
	}()
	line, err := bufio.NewReader(r).ReadString('\n')
	require.NoError(t, err)
	url, rest, _ := strings.Cut(line, " ")
	assert.Equal(t, "is serving "+path+"; press Ctrl-C to stop\n", rest)
	root, token, _ := strings.Cut(url, "?token=")
	return func(view string) string {
			t.Helper()
			r, err := http.NewRequest(http.MethodGet, root+view, nil)
			require.NoError(t, err)
			r.Header.Set("Savepoint-Token", token)
			a, err := http.DefaultClient.Do(r)
			require.NoError(t, err)
			defer a.Body.Close()
			b, err := io.ReadAll(a.Body)
			require.NoError(t, err)
			return string(b)
		}, func() int {
			cancel()
			return <-ended
		}
}

// TestPage serves a closed file. The inspector shows the stored states without the types, and all
// states with them. A server that starts in the meantime gets the file, and the inspector continues
// through that server.
func TestPage(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	path, db, _ := live(t, savepoint.Options{})
	require.NoError(t, db.Close())

	get, end := served(t, path, cli.Kind(scores))
	assert.Contains(t, get("machine?kind=score&id=ann&at=3"), `"state":{"Points":6}`)
	assert.Zero(t, end())

	get, end = served(t, path)
	const at3 = "machine?kind=score&id=ann&at=3"
	assert.Regexp(t, `"seq":3,.*"behind":3,"record":.*"event":"won".*"state":{"Points":0}`, get(at3))
	assert.Contains(t, get(at3+"&from=2"), "not registered")
	assert.Contains(t, get("live"), "event: overview")
	db, err := savepoint.Open(path, &savepoint.Options{Admin: true})
	require.NoError(t, err, "no request is in progress, so the file is not locked")
	defer db.Close()
	_, err = savepoint.Register(db, scores)
	require.NoError(t, err)
	shown := get(at3)
	assert.Contains(t, shown, `"state":{"Points":6}`)
	assert.NotContains(t, shown, "behind")
	assert.Contains(t, get("machine?kind=score&id=nobody"), "not found")
	require.NoError(t, db.Close())
	assert.Contains(t, get(at3), `"behind":3,`)
	assert.Zero(t, end())
}

// TestPage_Refused checks that the command fails immediately if it cannot serve.
func TestPage_Refused(t *testing.T) {
	path, db, _ := live(t, savepoint.Options{})
	require.NoError(t, db.Close())
	l, err := net.Listen("tcp", "localhost:0")
	require.NoError(t, err)
	defer l.Close()
	for _, c := range []struct {
		code     int
		wantText string
		args     []string
	}{
		{3, "address " + l.Addr().String() + " is already in use", []string{path, "-http", l.Addr().String()}},
		{2, "use a host and port, such as localhost:8080", []string{path, "-http", "8080"}},
		{3, "does not exist", []string{filepath.Join(t.TempDir(), "none.db")}},
	} {
		code, _, errs := run(t, append([]string{"page"}, c.args...)...)
		assert.Equal(t, c.code, code)
		assert.Contains(t, errs, c.wantText)
	}
}
