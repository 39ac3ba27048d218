//go:build unix

package handover_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
)

const (
	// waitLimit limits every wait that should not time out.
	waitLimit = 2 * time.Minute

	// releaseVariable holds a release as JSON, and turns the test binary into that server, or with
	// arguments into its command.
	releaseVariable = "SAVEPOINT_HANDOVER_RELEASE"

	listened = "called Listen"
)

func TestMain(m *testing.M) {
	text := os.Getenv(releaseVariable)
	if text == "" {
		os.Exit(long.Run(m))
	}
	var r release
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		log.Fatal(err)
	}
	if len(os.Args) > 1 {
		cli.Main(cli.Kind(r.gameKind()), cli.KeepKind(lobbyKind))
	}
	if r.Held {
		started, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR1)
		defer stop()
		handover.HoldTicks(started.Done())
	}
	resume, w := io.Pipe()
	go func() {
		_, _ = io.Copy(w, os.Stdin)
		log.Fatal("the test has ended")
	}()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := r.serve(ctx, listenOn(os.NewFile(3, "listener"), os.Stderr), os.Stderr, resume); err != nil {
		log.Fatal("Serve failed: ", err)
	}
}

func listenOn(socket *os.File, out io.Writer) handover.Options {
	return handover.Options{Listen: func() (net.Listener, error) {
		fmt.Fprintln(out, listened)
		return net.FileListener(socket)
	}}
}

// A host is a database file and a port, with the servers and clients that use them. It keeps the
// port open, so that no other program can get it while no server is running.
type host struct {
	t       *testing.T
	path    string
	socket  *os.File
	addr    string
	scheme  string
	client  *http.Client
	servers []*server
	moves   ledger
}

func newHost(t *testing.T) *host {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer l.Close()
	h := &host{t: t, path: filepath.Join(t.TempDir(), "games.db"), addr: l.Addr().String(), scheme: "http"}
	h.client = &http.Client{Transport: &http.Transport{}}
	// Passing the result of l.File to a child would switch the socket to blocking mode.
	raw, err := l.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		dup, err := syscall.Dup(int(fd))
		require.NoError(t, err)
		syscall.CloseOnExec(dup)
		h.socket = os.NewFile(uintptr(dup), "listener")
	}))
	t.Cleanup(h.close)
	return h
}

func (h *host) close() {
	h.client.CloseIdleConnections()
	h.socket.Close()
	if h.t.Failed() {
		for _, s := range h.servers {
			h.t.Logf("%s:\n%s", s.Name, s.output())
		}
	}
}

// A server is a running release, in a child process or in a goroutine.
type server struct {
	release
	t       *testing.T
	process *os.Process // nil for a goroutine
	stdin   io.WriteCloser
	cancel  func()
	done    chan struct{}
	err     error // set before done is closed

	mu  sync.Mutex
	log strings.Builder
}

func (h *host) newServer(r release) *server {
	r.Path = cmp.Or(r.Path, h.path)
	s := &server{release: r, t: h.t, done: make(chan struct{})}
	h.servers = append(h.servers, s)
	return s
}

// spawn runs a release in a child process.
func (h *host) spawn(r release, adjust ...func(*exec.Cmd)) *server {
	s := h.newServer(r)
	binary, err := os.Executable()
	require.NoError(h.t, err)
	text, err := json.Marshal(s.release)
	require.NoError(h.t, err)
	cmd := exec.Command(binary)
	cmd.Env = append(os.Environ(), releaseVariable+"="+string(text), "GORACE=atexit_sleep_ms=0")
	cmd.Stderr, cmd.ExtraFiles = s, []*os.File{h.socket}
	s.stdin, err = cmd.StdinPipe()
	require.NoError(h.t, err)
	for _, f := range adjust {
		f(cmd)
	}
	require.NoError(h.t, cmd.Start())
	s.process, s.cancel = cmd.Process, func() { s.signal(syscall.SIGTERM) }
	go func() {
		s.err = cmd.Wait()
		close(s.done)
	}()
	h.t.Cleanup(func() {
		s.kill()
		assert.NotContains(h.t, s.output(), "DATA RACE")
	})
	return s
}

// run runs a release in a goroutine.
func (h *host) run(r release) *server {
	s := h.newServer(r)
	ctx, cancel := context.WithCancel(context.Background())
	resume, stdin := io.Pipe()
	s.stdin, s.cancel = stdin, cancel
	go func() {
		s.err = s.serve(ctx, listenOn(h.socket, s), s, resume)
		close(s.done)
	}()
	h.t.Cleanup(func() {
		stdin.Close()
		cancel()
		<-s.done
	})
	return s
}

func (s *server) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(b)
}

func (s *server) output() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func (s *server) logged(text string) bool { return strings.Contains(s.output(), text) }

func (s *server) reached(step string) bool { return s.logged("[step=" + step + "]") }

func (s *server) awaitLog(text string) *server {
	s.t.Helper()
	await(s.t, s.Name+" logs "+text, func() bool {
		exited := s.exited()
		found := s.logged(text)
		if exited && !found {
			s.t.Fatalf("%s has exited without logging %s: %v", s.Name, text, s.err)
		}
		return found
	})
	return s
}

func (s *server) awaitStep(step string) *server {
	s.t.Helper()
	return s.awaitLog("[step=" + step + "]")
}

func (s *server) resume() { _, _ = s.stdin.Write([]byte{0}) } // It fails if the server was killed.

func (s *server) signal(sig os.Signal) { _ = s.process.Signal(sig) } // It may have exited.

// startClock lets the timeouts of a Held release run. The server must have logged something.
func (s *server) startClock() { s.signal(syscall.SIGUSR1) }

func (s *server) kill() {
	s.signal(os.Kill)
	<-s.done
}

func (s *server) exited() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// wait returns the result of Serve, or the exit status of a process.
func (s *server) wait() error {
	s.t.Helper()
	await(s.t, s.Name+" exits", s.exited)
	return s.err
}

func (s *server) stop() {
	s.t.Helper()
	s.cancel()
	require.NoError(s.t, s.wait())
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitLimit); !done(); time.Sleep(2 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "gave up waiting until %s", what)
	}
}

// awaitFiles waits until the database's directory contains exactly the given names.
func (h *host) awaitFiles(want ...string) {
	h.t.Helper()
	await(h.t, fmt.Sprint("the directory contains only ", want), func() bool {
		entries, err := os.ReadDir(filepath.Dir(h.path))
		require.NoError(h.t, err)
		var names []string
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return assert.ObjectsAreEqual(want, names)
	})
}

// link returns a link to the host's file in a directory of its own, and creates the file if needed.
func (h *host) link() string {
	if _, err := os.Stat(h.path); err != nil {
		db, err := savepoint.Open(h.path, nil)
		require.NoError(h.t, err)
		require.NoError(h.t, db.Close())
	}
	link := filepath.Join(h.t.TempDir(), "link.db")
	require.NoError(h.t, os.Symlink(h.path, link))
	return link
}

// extract returns the path of the file on which a new process is about to rehearse.
func (h *host) extract() string {
	found, err := filepath.Glob(filepath.Join(filepath.Dir(h.path), "*", "rehearsal.db"))
	require.NoError(h.t, err)
	require.Len(h.t, found, 1)
	return found[0]
}
