//go:build unix

package drill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A fault is a way in which the proxy fails.
type fault string

const (
	healthy     fault = "healthy"
	refusing    fault = "refused" // nothing listens on the port
	hanging     fault = "hung"    // requests are never answered
	unavailable fault = "503"
)

// An exchange is a request that the proxy has forwarded.
type exchange struct {
	Method, Path string
	Sent         int // bytes in the request's body
	Status       int
	Ended        time.Time
}

// A proxy forwards requests from a loopback port to MinIO.
type proxy struct {
	t         testing.TB
	endpoint  string
	upstream  string
	latency   time.Duration
	transport http.Transport

	port   int
	socket *os.File // keeps the port while connections are refused
	http   *http.Server

	mu           sync.Mutex
	fault        fault
	faultEnded   chan struct{}
	withholding  struct{ method, part string }
	withheld     []string // paths that are not delivered yet
	exchanges    []exchange
	active, peak int
}

// proxy starts a proxy that delays every request by latency.
func (s *site) proxy(latency time.Duration) *proxy {
	p := &proxy{t: s.t, upstream: strings.TrimPrefix(s.minio.Endpoint, "http://"), latency: latency,
		fault: healthy, faultEnded: make(chan struct{})}
	p.transport.MaxIdleConnsPerHost, p.transport.DisableCompression = 64, true
	require.NoError(s.t, p.bind())
	p.listen()
	p.endpoint = fmt.Sprintf("http://127.0.0.1:%d", p.port)
	s.t.Cleanup(func() {
		p.http.Close()
		p.socket.Close()
		close(p.faultEnded)
		p.transport.CloseIdleConnections()
	})
	return p
}

// bind takes the port without listening on it, so that no other process can get it.
func (p *proxy) bind() error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	syscall.CloseOnExec(fd)
	p.socket = os.NewFile(uintptr(fd), "proxy")
	err = errors.Join(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
		syscall.Bind(fd, &syscall.SockaddrInet4{Port: p.port, Addr: [4]byte{127, 0, 0, 1}}))
	address, nameErr := syscall.Getsockname(fd)
	if err = errors.Join(err, nameErr); err != nil {
		p.socket.Close()
		return err
	}
	p.port = address.(*syscall.SockaddrInet4).Port
	return nil
}

func (p *proxy) listen() {
	defer p.socket.Close()
	require.NoError(p.t, syscall.Listen(int(p.socket.Fd()), syscall.SOMAXCONN))
	listener, err := net.FileListener(p.socket)
	require.NoError(p.t, err)
	p.http = &http.Server{Handler: p}
	go p.http.Serve(listener)
}

// set ends the current fault and begins another.
func (p *proxy) set(f fault) {
	p.mu.Lock()
	before := p.fault
	close(p.faultEnded)
	p.fault, p.faultEnded = f, make(chan struct{})
	p.withholding.method = ""
	p.mu.Unlock()
	if before == refusing {
		p.listen()
	}
	if f == refusing {
		p.http.Close()
		// A child that is between fork and exec still has the listener.
		await(p.t, "the proxy's port is free", func() bool { return p.bind() == nil })
	}
}

// withhold keeps back the requests with a method whose path contains part, except for the lease.
// The next call of set delivers them even if the client is gone, as a slow network would.
func (p *proxy) withhold(method, part string) {
	p.update(func() { p.withholding.method, p.withholding.part = method, part })
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	p.mu.Lock()
	fault, faultEnded, withholding := p.fault, p.faultEnded, p.withholding
	p.mu.Unlock()
	switch {
	case fault == hanging:
		<-r.Context().Done()
		return
	case fault == unavailable:
		// Stores repeat parts of the request in their errors.
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, "<Error><Code>SlowDown</Code><Message>Too many requests: %s</Message></Error>", r.Header.Get("Authorization"))
		return
	case r.Method == withholding.method && strings.Contains(r.URL.Path, withholding.part) && !strings.HasSuffix(r.URL.Path, "/lease"):
		p.update(func() { p.withheld = append(p.withheld, r.URL.Path) })
		defer p.update(func() {
			i := slices.Index(p.withheld, r.URL.Path)
			p.withheld = slices.Delete(p.withheld, i, i+1)
		})
		<-faultEnded
	}
	p.forward(w, r, body)
}

func (p *proxy) forward(w http.ResponseWriter, r *http.Request, body []byte) {
	p.update(func() { p.active++; p.peak = max(p.peak, p.active) })
	defer p.update(func() { p.active-- })
	time.Sleep(p.latency)
	out := r.Clone(context.WithoutCancel(r.Context())) // keeps Host, which is signed
	out.URL.Scheme, out.URL.Host, out.RequestURI, out.Body = "http", p.upstream, "", http.NoBody
	if len(body) > 0 {
		out.Body = io.NopCloser(bytes.NewReader(body))
	}
	response, err := p.transport.RoundTrip(out)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer response.Body.Close()
	p.update(func() {
		p.exchanges = append(p.exchanges, exchange{r.Method, r.URL.Path, len(body), response.StatusCode, time.Now()})
	})
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	if _, err := io.Copy(w, response.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

func (p *proxy) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// withholds reports whether a request whose path contains part is still undelivered.
func (p *proxy) withholds(part string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.withheld, func(path string) bool { return strings.Contains(path, part) })
}

// take returns the exchanges since the last call, and the most that were active concurrently.
func (p *proxy) take() (exchanges []exchange, peak int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	exchanges, peak = p.exchanges, p.peak
	p.exchanges, p.peak = nil, p.active
	return exchanges, peak
}
