//go:build unix && slow

package handover_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/monitor"
)

// withPrivate gives r a private port, and a readiness probe that tells where it has arrived. With
// relay set, the public connections cannot move.
func withPrivate(r release, addr string, relay bool) release {
	r.configure = func(o *handover.Options) {
		o.PrivateAddr = addr
		s := &http.Server{Protocols: new(http.Protocols)}
		s.Protocols.SetHTTP1(true)
		s.Protocols.SetUnencryptedHTTP2(relay)
		o.Server = func() *http.Server { return s }
	}
	r.routes = func(mux *http.ServeMux, games *savepoint.Store[game]) {
		mux.HandleFunc("/probe", func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Where", fmt.Sprint(r.Name, " ", handover.IsPrivate(req)))
			monitor.ReadinessHandler(games.DB()).ServeHTTP(w, req)
		})
	}
	return r
}

func (s *server) privateAddr() string {
	return regexp.MustCompile(`\[private=(.*?)\]`).FindStringSubmatch(s.awaitStep("started").output())[1]
}

// A prober uses one connection. An http.Client would hide a failure by retrying.
type prober struct{ net.Conn }

func newProber(t *testing.T, addr string) prober {
	c, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(waitLimit)))
	return prober{c}
}

func (p prober) ask() prober {
	fmt.Fprint(p, "GET /probe HTTP/1.1\r\nHost: localhost\r\n\r\n")
	return p
}

func (p prober) readResponse() string {
	resp, err := http.ReadResponse(bufio.NewReader(p), nil)
	if err != nil {
		return "closed"
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", resp.Header.Get("Where"))
}

func TestPrivate_Handover(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	for _, c := range []struct {
		name, addr      string
		fault           fault
		private, public string
	}{
		{"deploy", anyPort, "", "200 new true", "200 new false"},
		{"failed deploy", anyPort, panicInStart, "200 old true", "200 old false"},
		{"port dropped", "", "", "closed", "200 new false"},
	} {
		for _, relay := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, " relay=", relay), func(t *testing.T) {
				h := newHost(t)
				old := h.run(withPrivate(release{Name: "old"}, anyPort, relay))
				addr := old.privateAddr()
				idle, held, public := newProber(t, addr), newProber(t, addr), newProber(t, h.addr)
				require.Equal(t, "200 old true", idle.ask().readResponse())
				require.Equal(t, "200 old true", held.ask().readResponse())
				require.Equal(t, "200 old false", public.ask().readResponse())

				next := h.run(withPrivate(release{Name: "new", Fault: c.fault, PauseAt: "opened"}, c.addr, relay))
				next.awaitStep("opened")
				waiting := []prober{held.ask(), newProber(t, addr).ask()}
				public.ask()
				next.resume()
				for _, p := range waiting {
					assert.Equal(t, c.private, p.readResponse())
				}
				assert.Equal(t, c.public, public.readResponse())
				if c.fault == "" {
					require.NoError(t, old.wait())
				} else {
					require.Error(t, next.wait())
				}
				assert.Equal(t, c.private, idle.ask().readResponse())
				if c.addr != "" {
					assert.Equal(t, c.private, newProber(t, addr).ask().readResponse())
				}
			})
		}
	}
}

func TestPrivate_Addresses(t *testing.T) {
	h := newHost(t)
	first := h.run(withPrivate(release{Name: "first"}, "", false))
	require.Equal(t, "200 first false", newProber(t, h.addr).ask().readResponse())

	taken := h.run(withPrivate(release{Name: "taken"}, h.addr, false))
	require.ErrorContains(t, taken.wait(), "choose a different Options.PrivateAddr")
	require.False(t, first.reached("asked"), "play has not paused")

	added := h.run(withPrivate(release{Name: "added"}, "127.0.0.1:0", false))
	require.NoError(t, first.wait())
	h.run(withPrivate(release{Name: "fixed"}, added.privateAddr(), false))
	require.NoError(t, added.wait())
	require.Equal(t, "200 fixed true", newProber(t, added.privateAddr()).ask().readResponse())
}

func TestPrivate_AnotherSpelling(t *testing.T) {
	h := newHost(t)
	old := h.run(withPrivate(release{Name: "old"}, "127.0.0.1:0", false))
	addr := old.privateAddr()
	next := h.run(withPrivate(release{Name: "new"}, strings.Replace(addr, "127.0.0.1", "localhost", 1), false))
	require.Equal(t, addr, next.privateAddr())
	require.NoError(t, old.wait())
	require.Equal(t, "200 new true", newProber(t, addr).ask().readResponse())
}

// The private port stays unencrypted, and can change its address.
func TestPrivate_TLS(t *testing.T) {
	h := newHost(t)
	config := h.useTLS()
	run := func(name, addr string) *server {
		r := withPrivate(release{Name: name}, addr, false)
		r.configure = func(o *handover.Options) {
			withTLS(config)(o)
			o.PrivateAddr = addr
		}
		return h.run(r)
	}
	old := run("old", "127.0.0.1:0")
	idle := newProber(t, old.privateAddr())
	require.Equal(t, "200 old true", idle.ask().readResponse())
	next := run("new", "localhost:0")
	require.NoError(t, old.wait())
	assert.NotEqual(t, old.privateAddr(), next.privateAddr())
	assert.Equal(t, "200 new true", idle.ask().readResponse())
	assert.Equal(t, "200 new true", newProber(t, next.privateAddr()).ask().readResponse())
	resp, err := h.client.Get("https://" + h.addr + "/probe")
	require.NoError(t, err)
	defer resp.Body.Close()
	assert.Equal(t, "new false", resp.Header.Get("Where"))
}
