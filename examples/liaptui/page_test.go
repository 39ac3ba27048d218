package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// output is what a command has printed so far.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// TestRun_Page opens the address that the command prints, as a user would, both while the bots play
// and after they finish.
func TestRun_Page(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{"playing": {"-games", "0"}, "over": {"-games", "1", "-tables", "1", "-pace", "0"}} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "over")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var out, errs output
			ended := make(chan int)
			path := file(t)
			go func() { ended <- run(ctx, append(args, "-db", path, "-http", "localhost:0"), &out, &errs) }()
			printed := regexp.MustCompile(`play at (http://localhost:\d+/\S+)\n`)
			if name == "over" {
				printed = regexp.MustCompile(`all games are finished: view them at (\S+) until you press Ctrl-C\n`)
			}
			require.Eventually(t, func() bool { return printed.MatchString(out.String()) }, time.Minute, time.Millisecond, "%s%s", &out, &errs)
			address, query, _ := strings.Cut(printed.FindStringSubmatch(out.String())[1], "?")
			get := func(path string) string {
				r, err := http.Get(address + path + "?" + query)
				require.NoError(t, err)
				defer r.Body.Close()
				b, err := io.ReadAll(r.Body)
				require.NoError(t, err)
				require.Equal(t, http.StatusOK, r.StatusCode, "%s", b)
				return string(b)
			}
			assert.Contains(t, get(""), `"name":"liaptui"`)
			assert.Eventually(t, func() bool {
				return strings.Contains(get("debug/savepoint/machines"), `"id":"t0001-g0001"`)
			}, time.Minute, 10*time.Millisecond)
			cancel()
			assert.Zero(t, <-ended, "%s", &errs)
			assert.Empty(t, errs.String())
			_, err := http.Get(address)
			assert.Error(t, err, "the page ends with the command")
		})
	}
}

// TestRun_PageErrors passes addresses that cannot be served. The command explains why in one line,
// and creates no file.
func TestRun_PageErrors(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	for address, c := range map[string]struct {
		code int
		says string
	}{
		taken.Addr().String(): {1, "liaptui: " + taken.Addr().String() + " is already in use: choose another port with -http, or 0 for any free port\n"},
		"8080":                {2, "liaptui: -http is \"8080\": use localhost:8080, or 0.0.0.0:8080 to play with others in your network\n"},
		"localhost:http":      {2, "liaptui: -http is \"localhost:http\", and \"http\" is not a valid port: use localhost:8080, or 0.0.0.0:8080 to play with others in your network\n"},
		"localhost:99999":     {2, "liaptui: -http is \"localhost:99999\", and \"99999\" is not a valid port: use localhost:8080, or 0.0.0.0:8080 to play with others in your network\n"},
		"games.example:8080":  {2, "liaptui: -http is \"games.example:8080\", and \"games.example\" is not an address of this host: use localhost:8080, or 0.0.0.0:8080 to play with others in your network\n"},
	} {
		path := filepath.Join(t.TempDir(), "games.db")
		code, out, errs := command(t, "-db", path, "-http", address)
		assert.Equal(t, c.code, code)
		assert.Empty(t, out)
		assert.Equal(t, c.says, errs)
		_, err := os.Stat(path)
		assert.ErrorIs(t, err, os.ErrNotExist)
	}
}

func TestParse_Page(t *testing.T) {
	for _, c := range []struct {
		args []string
		http string
		pace time.Duration
	}{
		{nil, "", 0},
		{[]string{"-http", ":8080"}, "localhost:8080", pagePace},
		{[]string{"-http", "[::1]:8080", "-pace", "0"}, "[::1]:8080", 0},
		{[]string{"-http", "0.0.0.0:8080"}, "0.0.0.0:8080", pagePace}, // reachable from other hosts
		{[]string{"-pace", "1s", "-http", "127.0.0.1:8080"}, "127.0.0.1:8080", time.Second},
	} {
		got, err := parse(c.args, io.Discard)
		require.NoError(t, err)
		assert.Equal(t, c.http, got.http)
		assert.Equal(t, c.pace, got.pace)
	}
	_, err := parse([]string{"-http", "localhost:8080", "-verify"}, io.Discard)
	assert.ErrorContains(t, err, "-verify")
}
