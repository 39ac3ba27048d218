package browsertest

import (
	"bufio"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/inspect"
)

// A club is a file of games in which only the test moves the bots, so that every run has the same
// deals.
type club struct {
	t     *testing.T
	path  string
	db    *savepoint.DB
	games *savepoint.Store[game.Game]
	dice  *rand.Rand
	ago   atomic.Int64 // how far its clock is behind; each move reduces this
}

func newClub(t *testing.T) *club {
	t.Helper()
	c := &club{t: t, path: newPath(t), dice: rand.New(rand.NewPCG(1, 2))}
	c.open()
	t.Cleanup(func() { assert.NoError(t, c.db.Close()) })
	return c
}

func (c *club) open() {
	c.t.Helper()
	var err error
	c.db, err = savepoint.Open(c.path, &savepoint.Options{
		Admin:       true,
		LockTimeout: *patience,
		Logger:      slog.New(slog.DiscardHandler),
		Now:         func() time.Time { return time.Now().Add(-time.Duration(c.ago.Load())) },
	})
	require.NoError(c.t, err)
	c.games, err = savepoint.Register(c.db, stored.Kind())
	require.NoError(c.t, err)
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "games.db") }

// play has bots make all moves of a game, including those of people, until the state satisfies
// until.
func (c *club) play(id string, until func(*savepoint.State[game.Game]) bool) savepoint.State[game.Game] {
	c.t.Helper()
	s, err := c.games.Load(c.t.Context(), id)
	if err != nil {
		require.ErrorIs(c.t, err, savepoint.ErrNotFound)
		s.Value = game.New()
	}
	var acks []*savepoint.Ack
	for g := &s.Value; !until(&s); s.Seq++ {
		by, e := "system", game.Next(g, c.dice)
		require.NotNil(c.t, e, "the game is over")
		if g.ToMove != game.NoSeat {
			by = g.Players[g.ToMove].Name
		}
		require.NoError(c.t, g.Do(e))
		c.ago.Store(max(0, c.ago.Load()-2e8-c.dice.Int64N(2e9)))
		acks = append(acks, c.games.Ref(id).GoUpdate(c.t.Context(), func(m *savepoint.Machine[game.Game]) error { return m.Append(stored.Event(e)) }, savepoint.By(by)))
	}
	for _, ack := range acks {
		_, err := ack.Wait(c.t.Context())
		require.NoError(c.t, err)
	}
	return s
}

func phase(name string) func(*savepoint.State[game.Game]) bool {
	return func(s *savepoint.State[game.Game]) bool { return s.Value.Phase == name }
}

func move(seq uint64) func(*savepoint.State[game.Game]) bool {
	return func(s *savepoint.State[game.Game]) bool { return s.Seq == seq }
}

func (c *club) append(id string, e game.Event) {
	c.t.Helper()
	_, err := c.games.Append(c.t.Context(), id, stored.Event(e))
	require.NoError(c.t, err)
}

func (c *club) load(id string) savepoint.State[game.Game] {
	c.t.Helper()
	s, err := c.games.Load(c.t.Context(), id)
	require.NoError(c.t, err)
	return s
}

// serve serves a handler and returns its URL, with a trailing slash.
func serve(t testing.TB, h http.Handler) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Savepoint-Token", strings.TrimPrefix(inspect.URL(""), "?token=")) // See TestPage_Token for a server without this.
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(func() { _ = server.Config.Close() }) // server.Close would wait for the streams of open tabs
	return server.URL + "/"
}

var build = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-C", "../../..", "-ldflags=-s", "-o", programs, "./examples/liaptui", "./cmd/savepoint").CombinedOutput()
})

// A process is a running liaptui or savepoint command.
type process struct {
	address func() string               // waits for the first URL that it prints, and returns it without the token
	prints  func(pattern string) string // waits for further output that matches, and returns the match
	pid     int
	kill    func()       // ends it as kill -9 does
	wait    func() error // waits for it to exit, and kills it if that takes too long
}

// launch starts liaptui or savepoint, and returns immediately.
func launch(t *testing.T, program string, args ...string) *process {
	t.Helper()
	out, err := build()
	require.NoError(t, err, "%s", out)
	cmd := exec.Command(filepath.Join(programs, program), args...)
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	p, signal := &process{}, func() { _ = cmd.Process.Kill() }
	p.wait = sync.OnceValue(func() error {
		defer time.AfterFunc(*patience, signal).Stop()
		return cmd.Wait()
	})
	p.kill = func() { signal(); _ = p.wait() }
	t.Cleanup(p.kill)
	p.pid = cmd.Process.Pid
	lines := bufio.NewScanner(stdout)
	p.prints = func(pattern string) (match string) {
		t.Helper()
		defer time.AfterFunc(*patience, signal).Stop()
		printed := regexp.MustCompile(pattern)
		for match == "" && lines.Scan() {
			match = printed.FindString(lines.Text())
		}
		require.NotEmpty(t, match, "%s has not printed %s", program, pattern)
		return match
	}
	var address, token string
	p.address = func() string {
		if address == "" {
			address, token, _ = strings.Cut(p.prints(`http://\S+`), "?token=")
			tokens.Store(t, token)
		}
		return address
	}
	return p
}

// tokens holds, for each test, the token in the latest address that one of its processes has printed.
var tokens sync.Map

// withToken adds the test's latest token to an address.
func withToken(t testing.TB, address string) string {
	token, _ := tokens.Load(t)
	if strings.Contains(address, "?") {
		return fmt.Sprint(address, "&token=", token)
	}
	return fmt.Sprint(address, "?token=", token)
}

// admit opens the inspector at an address with the test's latest token, in another window.
func (b *tab) admit(inspector string) {
	b.t.Helper()
	other := b.window()
	other.open(withToken(b.t, value[string](b, script(`new URL(%s, location.href).href`, inspector))))
	other.sees(".status .file", "")
}

// start is like launch, but waits until the process has printed its address.
func start(t *testing.T, program string, args ...string) (address string, kill func()) {
	t.Helper()
	p := launch(t, program, args...)
	return p.address(), p.kill
}

// verify has the example replay and verify the games in a file.
func verify(t *testing.T, path string) {
	t.Helper()
	out, err := exec.Command(filepath.Join(programs, "liaptui"), "-db", path, "-verify").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

var ports atomic.Int64

// lastingAddress returns an address for a server that is started several times. Its port is below
// the ephemeral range, so that no other process is assigned it between starts.
func lastingAddress(t *testing.T) string {
	t.Helper()
	for tries := 0; ; tries++ {
		address := fmt.Sprint("127.0.0.1:", 20000+(int64(os.Getpid())*16+ports.Add(1))%10000)
		l, err := net.Listen("tcp", address)
		if err == nil {
			require.NoError(t, l.Close())
			return address
		}
		require.Less(t, tries, 100, err)
	}
}
