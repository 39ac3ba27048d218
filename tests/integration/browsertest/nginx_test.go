package browsertest

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/view"
)

// nginxConfig changes only where nginx keeps its files. Its arguments are an address and a
// location.
const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
error_log error.log;
events {}
http {
	access_log access.log;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	server {
		listen %s;
		%s
	}
}
`

// A proxy is an nginx in front of one backend.
type proxy struct {
	t        *testing.T
	url, dir string
}

// newProxy starts nginx with its default settings.
func newProxy(t *testing.T, backend string) *proxy {
	t.Helper()
	return startNginx(t, "location / { proxy_pass http://"+backend+"; }")
}

// startNginx skips the test if nginx is not installed.
func startNginx(t *testing.T, location string) *proxy {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nginx")
	}
	if err != nil {
		t.Skip("the tests behind a proxy: nginx is not installed: SKIPPED")
	}
	address, dir := lastingAddress(t), t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, address, location), 0o600))
	cmd := exec.Command(program, "-p", dir, "-c", config)
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	}, *patience, 10*time.Millisecond)
	return &proxy{t, "http://" + address + "/", dir}
}

func (p *proxy) accessLog() string {
	log, err := os.ReadFile(filepath.Join(p.dir, "access.log"))
	assert.NoError(p.t, err)
	return string(log)
}

// awaitBadGateway waits until nginx has answered a request for each of the paths with 502. The
// paths are regular expressions.
func (p *proxy) awaitBadGateway(paths ...string) {
	p.t.Helper()
	for _, path := range paths {
		require.Eventually(p.t, func() bool {
			return regexp.MustCompile("GET " + path + `.*" 502 `).MatchString(p.accessLog())
		}, *patience, 10*time.Millisecond, path)
	}
}

// serveRecipe serves the browser code of docs/GAMES.md, and the names on two seats as a view.
// It returns a function that shuts the server down gracefully.
func (c *club) serveRecipe(address string) (shutdown func()) {
	c.t.Helper()
	names := view.New(c.games, func(g *game.Game, _ string) []string { return []string{g.Players[0].Name, g.Players[1].Name} })
	mux := http.NewServeMux()
	mux.HandleFunc("GET /live/{id}", func(w http.ResponseWriter, r *http.Request) { names.Serve(w, r, r.PathValue("id"), "") })
	mux.HandleFunc("GET /follow.js", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, "../../../view/testdata/follow.js") })
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><h1></h1><script src="follow.js"></script><script>
			const say = text => { document.querySelector('h1').textContent = text; };
			follow('live/t', names => say(names.join('+')), () => say('gone'));
		</script>`)
	})
	l, err := net.Listen("tcp", address)
	require.NoError(c.t, err)
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	c.t.Cleanup(func() { _ = server.Close() })
	return func() {
		ctx, cancel := context.WithTimeout(c.t.Context(), *patience)
		defer cancel()
		require.NoError(c.t, server.Shutdown(ctx))
	}
}

// Each event passes through nginx when it is sent, including the heartbeat that keeps nginx from
// closing an idle stream.
func TestNginx_Stream(t *testing.T) {
	c, backend := newClub(t), lastingAddress(t)
	p := newProxy(t, backend)
	c.append("t", game.Joined{Seat: 0, Name: "Maple"})
	c.serveRecipe(backend)
	r, err := (&http.Client{Timeout: *patience}).Get(p.url + "live/t")
	require.NoError(t, err)
	defer r.Body.Close()
	assert.Equal(t, "text/event-stream", r.Header.Get("Content-Type"))
	lines := bufio.NewScanner(r.Body)
	await := func(line string) {
		for lines.Text() != line {
			require.True(t, lines.Scan(), "%s: %v", line, lines.Err())
		}
	}
	await(`data: ["Maple",""]`)
	c.append("t", game.Joined{Seat: 1, Name: "Cedar"})
	await(`data: ["Maple","Cedar"]`)
	await("event: alive")
}

// The recipe's browser code survives a restart of the backend, during which nginx answers 502.
func TestNginx_Recipe(t *testing.T) {
	c, backend := newClub(t), lastingAddress(t)
	p, b := newProxy(t, backend), newTab(t)
	c.append("t", game.Joined{Seat: 0, Name: "Maple"})
	shutdown := c.serveRecipe(backend)
	b.open(p.url)
	b.reads("h1", "Maple+")

	shutdown()
	p.awaitBadGateway("/live/t")
	c.append("t", game.Joined{Seat: 1, Name: "Cedar"})
	c.serveRecipe(backend)
	b.reads("h1", "Maple+Cedar")

	_, err := c.games.Delete(t.Context(), "t")
	require.NoError(t, err)
	b.reads("h1", "gone")
}

// The example's table and the inspector reconnect after a 502, and a move that got one is retried.
func TestNginx_Example(t *testing.T) {
	backend := lastingAddress(t)
	p, player, operator := newProxy(t, backend), newTab(t), newTab(t)
	args := []string{"-db", newPath(t), "-http", backend, "-tables", "1", "-games", "1", "-pace", "0", "-turn", "1h"}
	_, kill := start(t, "liaptui", args...)
	id := player.host(p.url, "Maple", "Play with three bots")
	_, before := next([]*tab{player})
	operator.open(withToken(t, p.url+"debug/savepoint/"+gamePath(id)))
	operator.isAt(player.seq())

	kill()
	p.awaitBadGateway("/(watch|look)", "/debug/savepoint/follow")
	player.sees("#notice", "The server is unreachable")
	player.move()
	start(t, "liaptui", args...)
	next([]*tab{player}, before.Step)
	player.reads("#notice")
	operator.admit("./")
	operator.isAt(player.seq())
}
