//go:build linux

package inspect_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/inspect"
)

// TestHandler_OtherUser sends requests like a proxy that runs on this host as a different user and
// does not identify its client.
func TestHandler_OtherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a connection to another user")
	}
	db, _ := tables(t)
	for _, network := range []string{"tcp4", "tcp6"} {
		server := httptest.NewUnstartedServer(inspect.Handler(db, inspect.Options{}))
		if network == "tcp6" {
			l, err := net.Listen("tcp", "[::1]:0")
			if err != nil {
				t.Logf("not tried over IPv6: %v", err)
				continue
			}
			require.NoError(t, server.Listener.Close())
			server.Listener = l
		}
		server.Start()
		defer server.Close()
		for uid, want := range map[int]int{0: http.StatusOK, 65534: http.StatusForbidden} {
			client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				c, err := (&net.Dialer{}).DialContext(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				raw, err := c.(*net.TCPConn).SyscallConn()
				if err != nil {
					return nil, err
				}
				var chown error
				if err := raw.Control(func(fd uintptr) { chown = syscall.Fchown(int(fd), uid, -1) }); err != nil {
					return nil, err
				}
				return c, chown
			}}}
			r, err := client.Get(server.URL)
			require.NoError(t, err)
			require.NoError(t, r.Body.Close())
			assert.Equal(t, want, r.StatusCode, "%s, user %d", network, uid)
		}
	}
}

// The kernel reports root as the user of a closed socket, and no user at all after a reset.
func TestHandler_ClosedConnection(t *testing.T) {
	db, _ := tables(t)
	page := inspect.Handler(db, inspect.Options{})
	for name, c := range map[string]struct {
		end  func(*net.TCPConn) error
		want int
	}{
		"open":        {func(*net.TCPConn) error { return nil }, http.StatusOK},
		"half closed": {(*net.TCPConn).CloseWrite, http.StatusOK},
		"closed":      {(*net.TCPConn).Close, http.StatusForbidden},
		"reset":       {reset, http.StatusForbidden},
		"reset, and its port is listened on": {func(c *net.TCPConn) error {
			if err := reset(c); err != nil {
				return err
			}
			if l, err := net.Listen("tcp", c.LocalAddr().String()); err == nil { // Another test may have taken it.
				t.Cleanup(func() { l.Close() })
			}
			return nil
		}, http.StatusForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer l.Close()
			client, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
			require.NoError(t, err)
			defer client.Close()
			server, err := l.Accept()
			require.NoError(t, err)
			defer server.Close()
			require.NoError(t, c.end(client))

			w := serveFrom(t, page, server.RemoteAddr().String(), server.LocalAddr())
			assert.Equal(t, c.want, w.Code, w.Body.String())
		})
	}
}

func reset(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) }

// Middleware may copy RemoteAddr from a header that the client controls.
func TestHandler_RewrittenAddress(t *testing.T) {
	db, _ := tables(t)
	for _, local := range []net.Addr{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2}, &net.UnixAddr{Net: "unix", Name: "game.sock"}} {
		w := serveFrom(t, inspect.Handler(db, inspect.Options{}), "127.0.0.1:1", local)
		assert.Equal(t, http.StatusForbidden, w.Code)
		assert.Contains(t, w.Body.String(), "is unknown")
	}
}

// serveFrom calls h as a server would for a connection with the given endpoints.
func serveFrom(t *testing.T, h http.Handler, remote string, local net.Addr) *httptest.ResponseRecorder {
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, local)
	r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/", nil), httptest.NewRecorder()
	r.RemoteAddr = remote
	h.ServeHTTP(w, r)
	return w
}
