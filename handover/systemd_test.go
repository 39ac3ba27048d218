//go:build unix && slow

package handover_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/monitor"
)

// A watched is a server in this process whose database the test can reach.
type watched struct {
	log   server
	games *savepoint.Store[game]
	done  chan struct{}
	err   error
}

func serveWatched(t *testing.T, path string) *watched {
	w, started := &watched{done: make(chan struct{})}, make(chan struct{})
	o := handover.Options{Path: path, Addr: "127.0.0.1:0", Timeout: time.Minute, Logger: slog.New(slog.NewTextHandler(&w.log, nil)),
		DB: &savepoint.Options{Admin: true, Logger: slog.New(slog.DiscardHandler)}}
	go func() {
		defer close(w.done)
		w.err = handover.Serve(t.Context(), o, func(db *savepoint.DB) (*savepoint.Store[game], error) {
			return savepoint.Register(db, savepoint.Kind[game]{Name: "game"})
		}, func(_ context.Context, games *savepoint.Store[game]) http.Handler {
			w.games = games
			close(started)
			return http.NotFoundHandler()
		})
	}()
	t.Cleanup(func() { <-w.done })
	select {
	case <-started:
	case <-w.done:
		t.Fatal(w.err)
	}
	return w
}

func TestServe_Watchdog(t *testing.T) {
	t.Chdir(t.TempDir()) // A socket's address must be short.
	systemd, err := net.ListenPacket("unixgram", "notify")
	require.NoError(t, err)
	defer systemd.Close()
	var fed atomic.Int64
	go func() {
		for b := make([]byte, 100); ; {
			n, _, err := systemd.ReadFrom(b)
			if err != nil {
				return
			}
			if string(b[:n]) == "WATCHDOG=1\n" {
				fed.Add(1)
			}
		}
	}()
	t.Setenv("NOTIFY_SOCKET", "notify")
	t.Setenv("WATCHDOG_USEC", "20000")
	t.Setenv("WATCHDOG_PID", "1")
	t.Setenv("SAVEPOINT_WATCHDOG", "")
	old := serveWatched(t, "games.db")
	assert.Never(t, func() bool { return fed.Load() > 0 }, 100*time.Millisecond, 10*time.Millisecond, "the application may feed it itself")
	t.Setenv("SAVEPOINT_WATCHDOG", "1")
	next := serveWatched(t, "games.db")
	<-old.done
	require.NoError(t, old.err)
	for _, h := range []http.Handler{monitor.ReadinessHandler(old.games.DB(), next.games.DB()), monitor.LivenessHandler(old.games.DB(), next.games.DB())} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		assert.Equal(t, http.StatusOK, w.Code, "%s", w.Body)
	}
	before := fed.Load()
	await(t, "the successor to feed the watchdog", func() bool { return fed.Load() > before+5 })

	require.NoError(t, os.Remove("games.db"))
	await(t, "writing to stop", func() bool {
		_, _ = next.games.Save(t.Context(), rand.Text(), game{}) // One of them notices.
		return next.log.logged("systemd will restart")
	})
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGABRT))
	<-next.done
	assert.ErrorContains(t, next.err, "stopped by systemd's watchdog")
	assert.ErrorIs(t, next.games.DB().Flush(t.Context()), savepoint.ErrClosed)
}

func TestServe_RetriesSockets(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "games.db")
	sockets := []string{path + ".handover", path + ".admin"}
	for _, name := range sockets {
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	old := serveWatched(t, path)
	missing := func() int { return strings.Count(old.games.DB().Health().String(), "socket cannot be created") }
	await(t, "Health to report both sockets", func() bool { return missing() == 2 })
	for _, name := range sockets {
		require.NoError(t, os.Remove(name))
	}
	await(t, "both sockets", func() bool { return missing() == 0 })
	assert.FileExists(t, sockets[1])
	serveWatched(t, path)
	<-old.done
	assert.NoError(t, old.err)
	assert.FileExists(t, sockets[1], "the old process must not remove its successor's socket")
}
