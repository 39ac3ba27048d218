//go:build unix && slow

package handover_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// useTLS makes the host's clients use TLS with a client certificate, and returns the servers' side.
func (h *host) useTLS() *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(h.t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "player"}, NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(h.t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(h.t, err)
	pool := x509.NewCertPool()
	pool.AddCert(certificate)
	config := &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	h.scheme, h.client.Transport.(*http.Transport).TLSClientConfig = "https", config.Clone()
	return config
}

func withTLS(config *tls.Config) func(*handover.Options) {
	return func(o *handover.Options) {
		o.Server = func() *http.Server { return &http.Server{TLSConfig: config.Clone()} }
	}
}

// forEachProtocol runs f with a host whose clients use that protocol, and a release that serves it.
func forEachProtocol(t *testing.T, f func(t *testing.T, h *host, named func(string) release)) {
	for _, protocol := range []string{"http1", "h2c", "tls-http1", "tls-http2"} {
		t.Run(protocol, func(t *testing.T) {
			long.Sample(t, protocol == "http1" || protocol == "tls-http2" || long.Race())
			t.Parallel()
			h := newHost(t)
			client := new(http.Protocols)
			client.SetHTTP1(strings.HasSuffix(protocol, "http1"))
			client.SetHTTP2(protocol == "tls-http2")
			client.SetUnencryptedHTTP2(protocol == "h2c")
			h.client.Transport = &http.Transport{Protocols: client}
			var config *tls.Config
			if strings.HasPrefix(protocol, "tls") {
				config = h.useTLS()
			}
			newServer := func() *http.Server {
				if protocol == "h2c" {
					return &http.Server{Protocols: client}
				}
				return &http.Server{TLSConfig: config.Clone()}
			}
			f(t, h, func(name string) release {
				return release{Name: name, configure: func(o *handover.Options) { o.Server = newServer }}
			})
		})
	}
}

// routesFunc returns the routes of a release with a single handler.
func routesFunc(pattern string, f http.HandlerFunc) func(*http.ServeMux, *savepoint.Store[game]) {
	return func(mux *http.ServeMux, _ *savepoint.Store[game]) { mux.Handle(pattern, f) }
}

func TestHTTP_NoRequestFailsOrRunsTwice(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, h *host, named func(string) release) {
		serving := h.run(named("first"))
		stop := h.play()
		for i := range 3 {
			h.awaitServing(serving)
			next := h.run(named(fmt.Sprint("next", i)))
			require.NoError(t, serving.wait())
			serving = next
		}
		h.awaitServing(serving)
		stop()
		assert.Empty(t, h.moves.failed())
		h.finish(serving)
	})
}

func describe(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // The test compares it.
	fmt.Fprintln(w, r.RemoteAddr, r.Context().Value(http.LocalAddrContextKey), r.Host, r.RequestURI, string(body))
	fmt.Fprintln(w, r.Proto, r.ProtoMajor, r.Header, r.ContentLength, r.TransferEncoding, r.Close, r.Trailer)
	if s := r.TLS; s != nil {
		fmt.Fprintln(w, s.Version, s.NegotiatedProtocol, s.PeerCertificates[0].Subject, len(s.VerifiedChains))
	}
}

// runHolding runs a release that pauses in a handover. hold waits for that, calls send, and resumes
// the handover when the server has received a request, which it must then forward.
func (h *host) runHolding(r release) (old *server, hold func(send func())) {
	var active atomic.Int32
	o := r.options(handover.Options{Server: func() *http.Server { return &http.Server{} }}, io.Discard, nil)
	s := o.Server()
	s.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateActive {
			active.Add(1)
		}
	}
	r.PauseAt, r.configure = "drained", func(o *handover.Options) { o.Server = func() *http.Server { return s } }
	old = h.run(r)
	return old, func(send func()) {
		old.awaitStep("drained")
		before := active.Load()
		go func() {
			for active.Load() == before && !old.exited() {
				time.Sleep(time.Millisecond)
			}
			old.resume()
		}()
		send()
	}
}

// A request that arrives on an open connection while the file is closed looks like any other, and
// so does its response.
func TestHTTP_ForwardedRequest(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, h *host, named func(string) release) {
		describing := func(name string) release {
			r := named(name)
			r.routes = routesFunc("POST /describe/", func(w http.ResponseWriter, r *http.Request) {
				w.Header()["Content-Type"], w.Header()["Date"] = nil, nil
				w.Header().Set("Trailer", "Score")
				fmt.Fprint(w, name)
				describe(w, r)
				w.Header().Set("Score", "7")
				w.Header().Set(http.TrailerPrefix+"Undeclared", "8")
			})
			return r
		}
		ask := func() string {
			req, err := http.NewRequest(http.MethodPost, h.scheme+"://"+h.addr+"/describe/a%2Fb?x=1;y", io.MultiReader(strings.NewReader(strings.Repeat("body", 3000))))
			require.NoError(t, err)
			req.Header = http.Header{"X-Forwarded-For": {"a", "b"}, "Proxy-Authorization": {"secret"}, "Te": {"trailers"}, "User-Agent": {""}}
			req.Trailer = http.Header{"Checksum": {"abc"}}
			resp, err := h.client.Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return fmt.Sprint(strings.ReplaceAll(string(body), strings.Repeat("body", 1000), "."), resp.Header, resp.Trailer)
		}
		old, hold := h.runHolding(describing("old"))
		direct := ask()
		require.Regexp(t, `(?s)Checksum:\[abc\].*Score:\[7\] Undeclared:\[8\]`, direct)
		h.run(describing("new"))
		hold(func() { assert.Equal(t, "new"+strings.TrimPrefix(direct, "old"), ask()) })
		require.NoError(t, old.wait())
	})
}

func TestHTTP_IdleConnectionMoves(t *testing.T) {
	h := newHost(t)
	routes := routesFunc("POST /describe", describe)
	serving := h.run(release{Name: "first", routes: routes})
	before := h.post("/describe")
	for _, name := range []string{"second", "third"} { // The second never sees a request.
		next := h.run(release{Name: name, routes: routes})
		require.NoError(t, serving.wait())
		serving = next
	}
	assert.Equal(t, before, h.post("/describe"), "the client's address")
}

func TestHTTP_ServerSettings(t *testing.T) {
	type key string
	h := newHost(t)
	r := release{Name: "old", routes: routesFunc("POST /values", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Context().Value(key("base")), " ", r.Context().Value(key("conn")))
	})}
	r.configure = func(o *handover.Options) {
		o.Server = func() *http.Server {
			return &http.Server{
				MaxHeaderBytes: 1,
				BaseContext:    func(net.Listener) context.Context { return context.WithValue(t.Context(), key("base"), "base") },
				ConnContext: func(ctx context.Context, c net.Conn) context.Context {
					return context.WithValue(ctx, key("conn"), fmt.Sprintf("%T", c))
				},
			}
		}
	}
	old := h.run(r)
	assert.Equal(t, "base *net.TCPConn", h.post("/values"))
	r.Name = "new"
	h.run(r)
	require.NoError(t, old.wait())
	assert.Equal(t, "base *net.TCPConn", h.post("/values"))
	_, err := h.request(h.client, http.MethodPost, "/values?"+strings.Repeat("x", 10_000), nil)
	require.ErrorContains(t, err, "431")
}

func TestHTTP_SlowMovePostponesTheSwitch(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old"})
	finish := h.slowMove(old)
	next := h.run(release{Name: "new"})
	finish = h.postpone(old, finish)
	h.move(old)
	finish()
	require.NoError(t, old.wait())
	h.move(next)
	assert.Empty(t, h.moves.failed())
	h.finish(next)
}

func TestHTTP_LongPollIsRepeated(t *testing.T) {
	h := newHost(t)
	polling := make(chan struct{})
	old := h.run(release{Name: "old", routes: routesFunc("GET /poll", func(w http.ResponseWriter, r *http.Request) {
		close(polling)
		<-r.Context().Done()
		http.Error(w, "canceled", http.StatusInternalServerError)
	})})
	var deploying sync.WaitGroup
	defer deploying.Wait()
	deploying.Go(func() {
		<-polling
		h.run(release{Name: "new", routes: routesFunc("GET /poll", func(w http.ResponseWriter, _ *http.Request) {
			<-old.done // The poll does not depend on the old process.
			fmt.Fprint(w, "new")
		})})
	})
	reply, err := h.request(h.client, http.MethodGet, "/poll", nil)
	require.NoError(t, err)
	assert.Equal(t, "new", reply)
	require.NoError(t, old.wait())
}

func TestHTTP_StreamEnds(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, h *host, named func(string) release) {
		r := named("old")
		r.routes = routesFunc("GET /stream", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, "first ")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			fmt.Fprint(w, "last")
		})
		old := h.run(r)
		resp, err := h.client.Get(h.scheme + "://" + h.addr + "/stream")
		require.NoError(t, err)
		defer resp.Body.Close()
		next := h.run(named("new"))
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		assert.Equal(t, "first last", string(body))
		assert.True(t, next.reached("has socket"), "the stream ended before the new process could serve")
		h.move(next)
		h.client.CloseIdleConnections()
		require.NoError(t, old.wait())
	})
}

// socketRoutes upgrades a connection as a WebSocket library does, and then plays one move per line.
// The handler returns immediately, and the connection ignores its context.
func socketRoutes(name string) func(*http.ServeMux, *savepoint.Store[game]) {
	return func(mux *http.ServeMux, games *savepoint.Store[game]) {
		mux.HandleFunc("GET /socket", func(w http.ResponseWriter, _ *http.Request) {
			c, buffered, err := w.(http.Hijacker).Hijack()
			if err != nil {
				return
			}
			fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			go func() {
				defer c.Close()
				for lines := bufio.NewScanner(buffered); lines.Scan(); {
					_, err := games.Append(context.Background(), "g", move{lines.Text()})
					fmt.Fprintln(c, name, err)
				}
			}()
		})
	}
}

type socket struct {
	net.Conn
	lines *bufio.Reader
	t     *testing.T
}

func (h *host) connect() socket {
	c, err := net.Dial("tcp", h.addr)
	require.NoError(h.t, err)
	h.t.Cleanup(func() { c.Close() })
	return socket{c, bufio.NewReader(c), h.t}
}

// send sends a request for an upgrade, and expects a response without a body.
func (s socket) send(method string, status int) socket {
	fmt.Fprint(s, method, " /socket HTTP/1.1\r\nHost: game\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	resp, err := http.ReadResponse(s.lines, &http.Request{Method: method})
	require.NoError(s.t, err)
	require.Equal(s.t, status, resp.StatusCode)
	return s
}

func (s socket) upgrade() socket { return s.send(http.MethodGet, http.StatusSwitchingProtocols) }

func (s socket) move(id string) string {
	fmt.Fprintln(s, id)
	reply, err := s.lines.ReadString('\n')
	require.NoError(s.t, err)
	return reply
}

func TestHTTP_WebSocket(t *testing.T) {
	h := newHost(t)
	old := h.run(release{Name: "old", routes: socketRoutes("old"), PauseAt: "closed"})
	s := h.connect().upgrade()
	assert.Equal(t, "old <nil>\n", s.move("a"))

	next := h.run(release{Name: "new", routes: socketRoutes("new")})
	old.awaitStep("closed")
	assert.Contains(t, s.move("b"), savepoint.ErrClosed.Error())
	old.resume()
	_, err := io.ReadAll(s)
	require.NoError(t, err)
	require.NoError(t, old.wait())

	s = h.connect().upgrade()
	assert.Equal(t, "new <nil>\n", s.move("b"))
	s.Close()
	next.stop()
}

// A connection that is upgraded during the switch belongs to the new process.
func TestHTTP_HeldWebSocketMoves(t *testing.T) {
	h := newHost(t)
	old, hold := h.runHolding(release{Name: "old"})
	s := h.connect().send(http.MethodHead, http.StatusNotFound)
	h.run(release{Name: "new", routes: socketRoutes("new")})
	hold(func() { s.upgrade() })
	require.NoError(t, old.wait())
	assert.Equal(t, "new <nil>\n", s.move("a"))
	s.Close()
}

// With TLS, the old process relays such a connection, and soon ends it.
func TestHTTP_ForwardedWebSocket(t *testing.T) {
	startGrace := handover.HoldGrace(t)
	defer startGrace()
	h := newHost(t)
	config := h.useTLS()
	config.ServerName = "127.0.0.1"
	old, hold := h.runHolding(release{Name: "old", configure: withTLS(config)})
	c := tls.Client(h.connect().Conn, config)
	s := socket{c, bufio.NewReader(c), t}.send(http.MethodHead, http.StatusNotFound)
	h.run(release{Name: "new", routes: socketRoutes("new"), configure: withTLS(config)})
	hold(func() { s.upgrade() })
	assert.Equal(t, "new <nil>\n", s.move("a"))
	startGrace()
	_, err := io.ReadAll(s)
	require.NoError(t, err)
	require.NoError(t, old.wait())
}

// A connection whose database was closed is useless, even if the same process serves again.
func TestHTTP_WebSocketEndsAfterAFailedHandover(t *testing.T) {
	h := newHost(t)
	h.run(release{Name: "old", routes: socketRoutes("old")})
	s := h.connect().upgrade()
	require.Error(t, h.run(release{Name: "new", Fault: panicInStart}).wait())
	_, err := io.ReadAll(s)
	require.NoError(t, err)
	assert.Equal(t, "old <nil>\n", h.connect().upgrade().move("a"))
}

func TestHTTP_ShutdownFinishesRequests(t *testing.T) {
	h := newHost(t)
	s := h.run(release{Name: "only"})
	finish := h.slowMove(s)
	s.cancel()
	h.awaitFiles("games.db", "games.db.admin")
	finish()
	assert.Empty(t, h.moves.failed())
	h.finish(s)
}

func TestHTTP_ShutdownReportsAStuckHandler(t *testing.T) {
	h, stuck := newHost(t), make(chan struct{})
	defer close(stuck)
	routes := func(mux *http.ServeMux, _ *savepoint.Store[game]) {
		mux.HandleFunc("POST /stuck", func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if assert.NoError(t, err) {
				fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				<-stuck
			}
		})
	}
	s := h.run(release{Name: "only", Timeout: 100 * time.Millisecond, routes: routes})
	h.post("/stuck")
	s.cancel()
	require.NoError(t, s.wait())
	assert.True(t, s.logged("waited in vain"))
}
