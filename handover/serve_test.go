//go:build unix

package handover_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

func TestServe_BadOptions(t *testing.T) {
	server := func(s *http.Server) func(*handover.Options) {
		return func(o *handover.Options) { o.Server = func() *http.Server { return s } }
	}
	listener := func(l net.Listener, err error) func(*handover.Options) {
		return func(o *handover.Options) { o.Listen = func() (net.Listener, error) { return l, err } }
	}
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	for want, configure := range map[string]func(*handover.Options){
		"Options.Path is empty":            func(o *handover.Options) { o.Path = "" },
		"must be a writable file":          func(o *handover.Options) { o.Path = savepoint.Memory },
		"remove Engine, ReadOnly":          func(o *handover.Options) { o.DB.ReadOnly = true },
		"Options.Addr is empty":            func(o *handover.Options) { o.Listen = nil },
		"missing port in address":          func(o *handover.Options) { o.Listen, o.Addr = nil, "8080" },
		"Options.Drain or":                 func(o *handover.Options) { o.Drain = -1 },
		"Options.Timeout is negative":      func(o *handover.Options) { o.Timeout = -1 },
		"use a duration such as":           func(o *handover.Options) { o.Timeout = 10 },
		"no such file or directory":        func(o *handover.Options) { o.Path = filepath.Join(o.Path, "missing", "games.db") },
		"must return a server":             server(nil),
		"without a Handler":                server(&http.Server{Handler: http.NotFoundHandler()}),
		"a TLSConfig needs a certificate":  server(&http.Server{TLSConfig: &tls.Config{}}),
		"returned no listener":             listener(nil, nil),
		"no port for you":                  listener(nil, errors.New("no port for you")),
		"cannot be passed to another proc": listener(tls.NewListener(inner, &tls.Config{}), nil),
	} {
		t.Run(want, func(t *testing.T) {
			require.ErrorContains(t, newHost(t).run(release{configure: configure}).wait(), want)
		})
	}
	t.Run("nil functions", func(t *testing.T) {
		require.ErrorContains(t, handover.Serve[int](t.Context(), handover.Options{}, nil, nil), "register or start is nil")
	})
}

func TestServe_Accept(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)
	accepting := func(answer bool) release {
		return release{Name: "new", Fault: stricterValidate, configure: func(o *handover.Options) {
			o.Accept = func(problems error) bool {
				assert.ErrorIs(t, problems, savepoint.ErrProgram)
				return answer
			}
		}}
	}
	require.ErrorIs(t, h.run(accepting(false)).wait(), savepoint.ErrProgram)
	assert.Equal(t, "old 1", h.post("/visit"))
	h.run(accepting(true)).awaitLog("taking over despite problems")
	require.NoError(t, old.wait())
	assert.Equal(t, "new 2", h.post("/visit"))
}

func TestServe_HandlerClosesTheDatabase(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old", Fault: closeInClose})
	assert.Equal(t, "old 1", h.post("/visit"))
	h.run(release{Name: "new"})
	require.NoError(t, old.wait())
	assert.NotContains(t, old.output(), "failed")
	assert.Equal(t, "new 2", h.post("/visit"))
}

func at(name, addr string) release {
	return release{Name: name, Addr: addr}
}

// address waits until s has created its own listener.
func (s *server) address() string {
	return regexp.MustCompile(`\[addr=(.*?)\]`).FindStringSubmatch(s.awaitLog("[addr=").output())[1]
}

func TestServe_SameAddress(t *testing.T) {
	h := newHost(t)
	first := h.run(at("first", "127.0.0.1:0"))
	h.addr = first.address()
	h.move(first)
	second := h.deploy(first, at("second", "127.0.0.1:0"))
	third := h.deploy(second, at("third", h.addr))
	h.client.CloseIdleConnections()
	h.move(third)
	assert.False(t, second.logged("listening") || third.logged("listening"))
	h.finish(third)
}

func TestServe_OtherAddress(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	h.move(old)

	busy, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer busy.Close()
	require.ErrorIs(t, h.run(at("blocked", busy.Addr().String())).wait(), syscall.EADDRINUSE)
	assert.False(t, old.reached("asked"))

	next := h.run(at("new", "127.0.0.1:0"))
	h.addr = next.address()
	require.NoError(t, old.wait())
	h.move(next)
	h.finish(next)
}

func TestServe_OtherAddressAndTheOldProcessDies(t *testing.T) {
	h := newHost(t)
	old := h.spawn(release{Name: "old", PauseAt: "asked"})
	h.move(old)
	next := h.run(at("new", "127.0.0.1:0"))
	h.addr = next.address()
	old.awaitStep("asked").kill()
	next.awaitStep("started")
	require.Equal(t, 1, strings.Count(next.output(), "listening"))
	h.move(next)
	h.finish(next)
}

func TestServe_UnixListener(t *testing.T) {
	h := newHost(t)
	t.Chdir(t.TempDir()) // The absolute path may be too long.
	h.client.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", "http.sock")
	}}
	r := release{Name: "old", configure: func(o *handover.Options) {
		o.Listen = func() (net.Listener, error) { return net.Listen("unix", "http.sock") }
	}}
	old := h.run(r).awaitStep("started")
	r.Name = "new"
	h.finish(h.deploy(old, r))
}

// A process without a handover socket is one that does not use this package, or any on Windows.
func TestServe_WaitsForTheLock(t *testing.T) {
	h := newHost(t)
	db, err := savepoint.Open(h.path, nil)
	require.NoError(t, err)
	defer db.Close()
	err = h.run(release{Name: "impatient", configure: func(o *handover.Options) { o.DB.LockTimeout = time.Millisecond }}).wait()
	require.ErrorIs(t, err, savepoint.ErrLocked)
	require.ErrorContains(t, err, "stop it first")

	next := h.run(release{Name: "new"}).awaitLog("waiting for a process that cannot hand over")
	assert.False(t, next.logged(listened))
	require.NoError(t, db.Close())
	h.move(next)
	h.finish(next)
}

func TestServe_WithoutAHandoverSocket(t *testing.T) {
	h := newHost(t)
	require.NoError(t, os.WriteFile(h.path+".handover", nil, 0o600))
	s := h.run(release{Name: "only"}).awaitLog("there is no handover socket")
	h.move(s)
	h.finish(s)
	h.awaitFiles("games.db", "games.db.handover")
}

func TestServe_OtherUser(t *testing.T) {
	const user = 54321
	asUser := func(cmd *exec.Cmd) {
		cmd.Path, cmd.Dir = "/proc/self/exe", "/" // The user cannot enter the directory of the test binary.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	}
	probe := exec.Command("/proc/self/exe", "-h")
	asUser(probe)
	if err := probe.Start(); err != nil {
		t.Skip("this needs root on Linux; see also TestNewPeer_OtherUser: ", err)
	}
	_ = probe.Wait()                                             // It only prints its usage.
	dir, err := os.MkdirTemp("/tmp", "savepoint-handover-test-") // The user cannot enter t.TempDir.
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	require.NoError(t, os.Chown(dir, user, user))

	h := newHost(t)
	h.path = filepath.Join(dir, "games.db")
	old := h.spawn(release{Name: "old"}, asUser)
	h.move(old)
	err = h.run(release{Name: "new"}).wait()
	require.ErrorIs(t, err, os.ErrPermission)
	require.ErrorContains(t, err, "same user")
	h.move(old)
	h.finish(old)
}

func TestServe_BadMessages(t *testing.T) {
	h := newHost(t)
	t.Chdir(filepath.Dir(h.path))
	old := h.run(release{Name: "old"})
	h.move(old)
	const hello = `{"type":"hello","protocol":2,"timeout":60000000000,"later":true}` + "\n"
	for sent, want := range map[string]string{
		"hello":                        "invalid handover message",
		`{"type":"take","protocol":2}`: "unexpected first message",
		hello + `{"type":"later"}` + "\n" + `{"type":"extract","protocol":2,"protection":{},"dir":"../x"}`: "is not a directory next to the database",
		hello + `{"type":"extract","protocol":2,"dir":"x"}`:                                                "invalid handover message",
	} {
		c, err := net.Dial("unix", "games.db.handover")
		require.NoError(t, err)
		fmt.Fprintln(c, sent)
		var replies string
		for lines := bufio.NewScanner(c); lines.Scan(); {
			replies += lines.Text()
		}
		c.Close()
		assert.Contains(t, replies, want)
	}
	silent, err := net.Dial("unix", "games.db.handover") // It must not delay the shutdown.
	require.NoError(t, err)
	defer silent.Close()
	h.move(old)
	h.finish(old)
}

func TestServe_LeavesNothingBehind(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A finalizer would close a forgotten descriptor.
	descriptors := func() int {
		entries, err := os.ReadDir("/dev/fd")
		require.NoError(t, err)
		return len(entries)
	}
	h := newHost(t)
	goroutines, open := runtime.NumGoroutine(), descriptors()
	old := h.run(release{Name: "old"})
	stop := h.play()
	h.awaitServing(old)
	for _, f := range []fault{stricterValidate, errorInRegister} {
		require.Error(t, h.run(release{Name: "broken", Fault: f}).wait())
	}
	next := h.deploy(old, release{Name: "new"})
	stop()
	h.finish(next)
	h.client.CloseIdleConnections()
	h.awaitFiles("games.db")
	await(t, "all goroutines have ended", func() bool { return runtime.NumGoroutine() <= goroutines })
	await(t, "all descriptors are closed", func() bool { return descriptors() <= open })
}

// A release with the wrong Path finds the address in use, and no process to take over from.
func TestServe_WrongPath(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	err = newHost(t).run(release{configure: func(o *handover.Options) {
		o.Listen, o.Addr, o.Timeout = nil, taken.Addr().String(), 50*time.Millisecond
	}}).wait()
	require.ErrorIs(t, err, syscall.EADDRINUSE)
	require.ErrorContains(t, err, "set Options.Path to its file")
}
