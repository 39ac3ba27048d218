package sse

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// pipes is a listener of unbuffered connections in memory, so that tests can use fake time.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }
func (p *pipes) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// wrapper is a ResponseWriter of typical middleware.
type wrapper struct{ http.ResponseWriter }

func (w wrapper) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// eachProtocol runs test over HTTP/1 and HTTP/2. get starts the server and requests a stream. The
// handler receives a wrapped ResponseWriter.
func eachProtocol(t *testing.T, test func(t *testing.T, server *http.Server, get func(http.HandlerFunc) *http.Response)) {
	for name, major := range map[string]int{"HTTP1": 1, "HTTP2": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := &http.Server{Protocols: new(http.Protocols)}
				server.Protocols.SetHTTP1(major == 1)
				server.Protocols.SetUnencryptedHTTP2(major == 2)
				l := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
				transport := &http.Transport{Protocols: server.Protocols, DialContext: func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					l.conns <- far
					return near, nil
				}}
				defer transport.CloseIdleConnections()
				defer server.Close()
				test(t, server, func(h http.HandlerFunc) *http.Response {
					if server.Handler == nil {
						server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h(wrapper{w}, r) })
						go func() { _ = server.Serve(l) }()
					}
					r, err := (&http.Client{Transport: transport}).Get("http://pipe/")
					require.NoError(t, err)
					t.Cleanup(func() { r.Body.Close() })
					require.Equal(t, major, r.ProtoMajor)
					return r
				})
			})
		})
	}
}

// idle is a stream without events of its own.
func idle(w http.ResponseWriter, r *http.Request) {
	s := Open(w, r, 30*time.Second)
	defer s.Close()
	<-s.Context().Done()
}

func TestStream_OutlivesServerTimeouts(t *testing.T) {
	eachProtocol(t, func(t *testing.T, server *http.Server, get func(http.HandlerFunc) *http.Response) {
		server.ReadTimeout, server.WriteTimeout = time.Second, time.Second
		start, r := time.Now(), get(idle)
		assert.Zero(t, time.Since(start), "the headers are sent immediately")
		assert.Equal(t, "text/event-stream", r.Header.Get("Content-Type"))
		assert.Equal(t, "no", r.Header.Get("X-Accel-Buffering"))
		assert.Equal(t, "no-store, no-transform", r.Header.Get("Cache-Control"))
		lines := bufio.NewScanner(r.Body)
		for _, want := range []string{`retry: \d+`, "", "event: alive", "data: ", "", "event: alive"} {
			require.True(t, lines.Scan(), lines.Err())
			assert.Regexp(t, "^"+want+"$", lines.Text())
		}
		assert.Equal(t, time.Minute, time.Since(start))
	})
}

// flood returns a handler that sends until a write fails, and a channel that is closed then.
func flood() (http.HandlerFunc, <-chan struct{}) {
	done := make(chan struct{})
	return func(w http.ResponseWriter, r *http.Request) {
		defer close(done)
		s := Open(w, r, time.Hour)
		defer s.Close()
		for event := Append(nil, "", bytes.Repeat([]byte("x"), 1<<20)); s.Send(event) == nil; {
			continue
		}
	}, done
}

func TestStream_DropsClientThatDoesNotRead(t *testing.T) {
	eachProtocol(t, func(t *testing.T, _ *http.Server, get func(http.HandlerFunc) *http.Response) {
		start := time.Now()
		handler, done := flood()
		get(handler)
		<-done
		assert.Equal(t, writeTimeout, time.Since(start))
	})
}

func TestShutdown_EndsStream(t *testing.T) {
	eachProtocol(t, func(t *testing.T, server *http.Server, get func(http.HandlerFunc) *http.Response) {
		r := get(idle)
		go func() {
			_, err := io.ReadAll(r.Body)
			assert.NoError(t, err, "the response ends cleanly")
		}()
		shutDown(t, server)
		shutDown(t, server)
	})
}

func TestShutdown_InterruptsBlockedWrite(t *testing.T) {
	eachProtocol(t, func(t *testing.T, server *http.Server, get func(http.HandlerFunc) *http.Response) {
		handler, _ := flood()
		get(handler)
		synctest.Wait()
		shutDown(t, server)
	})
}

// The server's first stream is opened after Shutdown has run the registered functions.
func TestShutdown_BeforeFirstStream(t *testing.T) {
	eachProtocol(t, func(t *testing.T, server *http.Server, get func(http.HandlerFunc) *http.Response) {
		begun, done := make(chan struct{}), make(chan struct{})
		server.RegisterOnShutdown(func() { close(begun) })
		r := get(func(w http.ResponseWriter, r *http.Request) {
			go func() { defer close(done); shutDown(t, server) }()
			<-begun
			idle(w, r)
		})
		go func() { _, _ = io.Copy(io.Discard, r.Body) }()
		<-done
	})
}

func shutDown(t *testing.T, server *http.Server) {
	ctx, cancel := context.WithTimeout(t.Context(), writeTimeout/2)
	defer cancel()
	assert.NoError(t, server.Shutdown(ctx))
}

// Browsers reconnect soon after a deploy, and at different times.
func TestOpen_Retry(t *testing.T) {
	seen := map[int]bool{}
	for range 100 {
		w, ms := httptest.NewRecorder(), 0
		Open(w, httptest.NewRequest(http.MethodGet, "/", nil), time.Hour).Close()
		_, err := fmt.Sscanf(w.Body.String(), "retry: %d\n\n", &ms)
		require.NoError(t, err)
		require.InDelta(t, 400, ms, 200)
		seen[ms] = true
	}
	assert.Greater(t, len(seen), 10)
}

// The deadline that a stream leaves behind does not affect the next request on its connection.
func TestStream_NextRequest(t *testing.T) {
	eachProtocol(t, func(t *testing.T, _ *http.Server, get func(http.HandlerFunc) *http.Response) {
		first := true
		for _, want := range []string{`^retry: \d+\n\n$`, "^second$"} {
			body, err := io.ReadAll(get(func(w http.ResponseWriter, r *http.Request) {
				if first {
					first = false
					Open(w, r, time.Hour).Close()
					return
				}
				_, err := io.WriteString(w, "second")
				assert.NoError(t, err)
				assert.NoError(t, http.NewResponseController(w).Flush())
			}).Body)
			require.NoError(t, err)
			assert.Regexp(t, want, string(body))
			time.Sleep(time.Minute)
		}
	})
}

func requestTo(server *http.Server) *http.Request {
	ctx := context.WithValue(context.Background(), http.ServerContextKey, server)
	return httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
}

func TestShutdown_NoLeak(t *testing.T) {
	server := new(http.Server)
	for range 10 {
		Open(httptest.NewRecorder(), requestTo(server), time.Hour).Close()
	}
	assert.Equal(t, 1, reflect.ValueOf(server).Elem().FieldByName("onShutdown").Len())
	key := weak.Make(server)
	require.Eventually(t, func() bool {
		runtime.GC()
		shutdowns.Lock()
		defer shutdowns.Unlock()
		return shutdowns.byServer[key] == nil
	}, time.Minute, time.Millisecond)
}

var globalServer http.Server

// A server does not have to be on the heap.
func TestShutdown_GlobalServer(t *testing.T) {
	ctx := shutdownOf(requestTo(&globalServer))
	require.NoError(t, globalServer.Shutdown(t.Context()))
	<-ctx.Done()
}
