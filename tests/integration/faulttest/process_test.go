//go:build linux

package faulttest

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/stretchr/testify/require"
)

// dataDir returns a temporary directory in memory, with a name that is short enough for sockets.
func (r *run) dataDir() string {
	dir, err := os.MkdirTemp("/dev/shm", "savepoint-store-")
	require.NoError(r, err)
	r.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// spawn starts a process, and returns a function that crashes it. The run fails if the process
// exits by itself.
func (r *run) spawn(name string, cmd *exec.Cmd) (crash func()) {
	out, err := os.OpenFile(filepath.Join(r.logs, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(r, err)
	defer out.Close()
	cmd.Stderr = out
	if cmd.SysProcAttr == nil {
		// A paused process must not share the test's group, which would get SIGHUP if its shell exited.
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	}
	require.NoError(r, cmd.Start())
	var expected atomic.Bool
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		if err := cmd.Wait(); !expected.Load() {
			r.abort(fmt.Errorf("%s exited: %v", name, err))
		}
	}()
	crash = func() {
		expected.Store(true)
		signal := cmd.SysProcAttr.Pdeathsig
		if r.Failed() && strings.HasPrefix(name, "server") {
			signal = syscall.SIGQUIT // a Go program logs its goroutines
		}
		_ = cmd.Process.Signal(signal) // it may have exited
		_ = cmd.Process.Signal(syscall.SIGCONT)
		<-exited
	}
	r.Cleanup(crash)
	return crash
}

// A server is the test's handle on a game server, across its restarts.
type server struct {
	name, url string
	listener  *os.File
	network   *network
	process   *os.Process
	kill      func()

	// These fields are guarded by run.mu.
	open    bool
	views   map[string]prefix
	pending int // unanswered calls
}

func (r *run) addServer() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(r, err)
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	require.NoError(r, err)
	r.Cleanup(func() { file.Close() })
	s := &server{
		name: fmt.Sprint("server-", len(r.servers)), url: "http://" + l.Addr().String(),
		listener: file, network: newNetwork(r.T, r.store.sockets),
	}
	r.servers = append(r.servers, s)
	r.start(s)
}

func (r *run) start(s *server) {
	text, err := json.Marshal(config{r.engine, r.shared, s.network.addrs, r.recorded})
	require.NoError(r, err)
	notices, stdout, err := os.Pipe()
	require.NoError(r, err)
	defer stdout.Close()
	self, err := os.Executable()
	require.NoError(r, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), serverVariable+"="+string(text))
	cmd.Stdout, cmd.ExtraFiles = stdout, []*os.File{s.listener}
	crash := r.spawn(s.name, cmd)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer notices.Close()
		r.readNotices(s, notices)
	}()
	s.process = cmd.Process
	s.kill = func() {
		crash()
		<-done
	}
}

func (r *run) readNotices(s *server, from io.Reader) {
	d := json.NewDecoder(from)
	for ended := false; !ended; {
		var n notice
		ended = d.Decode(&n) != nil
		r.mu.Lock()
		switch {
		case ended || n.Closed:
			s.open = false
		case n.Opened:
			s.open, s.views = true, map[string]prefix{}
		case n.Problem != "":
			r.abort(fmt.Errorf("%s: %s", s.name, n.Problem))
		default:
			s.views[n.Game] = n.View
			r.history.views = append(r.history.views, n)
		}
		r.mu.Unlock()
	}
}

// serversThat returns the servers for which ok returns true. It calls ok with r.mu held.
func (r *run) serversThat(ok func(*server) bool) (found []*server) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.servers {
		if ok(s) {
			found = append(found, s)
		}
	}
	return found
}
