package postgres_test

import (
	"bytes"
	"cmp"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// proxy sits between an engine and its server. It drops or delays traffic, and counts round trips.
type proxy struct {
	net.Listener
	to   string
	lose atomic.Int32 // what to drop next, a request or a response; this closes the connection
	odds atomic.Int64 // if not 0, one in this many responses is dropped
	cuts atomic.Int64

	lag    time.Duration          // delay of each response
	trips  atomic.Int64           // requests that followed a response
	orphan atomic.Pointer[orphan] // if set, the next request is orphaned
	away   atomic.Bool            // new connections are closed immediately
	hung   atomic.Bool            // all traffic is held back
	detour atomic.Pointer[string] // if set, new connections go to this address

	mu  sync.Mutex
	rng *rand.Rand // guarded by mu
}

// draw returns a random number below n.
func (p *proxy) draw(n int64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rng.Int64N(n)
}

// orphan is a request whose connection is closed on the engine's side, but stays open on the
// server's side.
type orphan struct {
	early    bool          // the server gets the request immediately
	deliver  chan struct{} // otherwise, it gets the request when this is closed
	answered chan struct{} // closed when the server has responded or closed the connection
}

func newOrphan(early bool) *orphan {
	return &orphan{early, make(chan struct{}), make(chan struct{})}
}

const (
	nothing = iota
	question
	answer
)

func newProxy(t testing.TB, to string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{Listener: l, to: to, rng: rand.New(rand.NewPCG(long.Seed(t), 0))}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go p.serve(in)
		}
	}()
	return p
}

func (p *proxy) port() int { return p.Addr().(*net.TCPAddr).Port }

// url returns the URL of the server through the proxy.
func (p *proxy) url() string { return (&cluster{port: p.port()}).url("") }

// open opens a shard through the proxy. All connections are established when it returns, so that
// one that is opened in the background cannot trigger a fault that is meant for the writer's
// connection.
func (p *proxy) open(t testing.TB, o postgres.Options) engine.Engine {
	t.Helper()
	e, err := postgres.Open(t.Context(), p.url()+"&pool_max_conns=1", o)
	require.NoError(t, err)
	_, err = e.Note(t.Context(), "n")
	require.NoError(t, err)
	return e
}

func (p *proxy) serve(in net.Conn) {
	defer in.Close()
	if p.away.Load() {
		return
	}
	out, err := net.Dial("tcp", *cmp.Or(p.detour.Load(), &p.to))
	if err != nil {
		return
	}
	defer out.Close()
	l := &link{proxy: p, in: in, out: out}
	go l.ask()
	var to io.Writer = in
	if p.lag > 0 {
		late := make(late, 1000)
		defer close(late)
		go late.write(in, p.lag)
		to = late
	}
	l.pass(to, out, answer)
	if o := l.orphan.Load(); o != nil {
		close(o.answered)
	}
}

// link is a connection through the proxy.
type link struct {
	*proxy
	in, out net.Conn
	last    atomic.Int32 // question or answer
	orphan  atomic.Pointer[orphan]
}

// ask forwards requests until one end closes.
func (l *link) ask() {
	defer l.in.Close()
	defer l.out.Close()
	l.pass(l.out, l.in, question)
	if o := l.orphan.Load(); o != nil {
		<-o.answered
	}
}

// pass forwards bytes until one end closes or something is dropped.
func (l *link) pass(to io.Writer, from io.Reader, what int32) {
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		for l.hung.Load() {
			time.Sleep(time.Millisecond)
		}
		if l.last.Swap(what) != what && what == question {
			l.trips.Add(1)
		}
		if what == question && l.proxy.orphan.Load() != nil {
			l.abandon(b[:n])
			return
		}
		if what == answer && l.orphan.Load() != nil { // the response may arrive before abandon has closed the connection
			return
		}
		odds := l.odds.Load()
		if l.lose.CompareAndSwap(what, nothing) || (what == answer && odds > 0 && l.draw(odds) == 0) {
			l.cuts.Add(1)
			return
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// abandon closes the engine's side of the connection, and forwards its request to the server.
func (l *link) abandon(request []byte) {
	o := l.proxy.orphan.Swap(nil)
	l.orphan.Store(o)
	if !o.early {
		l.in.Close()
		<-o.deliver
	}
	_, _ = l.out.Write(request) // the server may have closed the connection
	l.in.Close()
}

// late is a writer that queues bytes for delayed delivery.
type late chan chunk

type chunk struct {
	bytes []byte
	at    time.Time
}

func (l late) Write(b []byte) (int, error) {
	l <- chunk{bytes.Clone(b), time.Now()}
	return len(b), nil
}

func (l late) write(to io.Writer, by time.Duration) {
	for c := range l {
		time.Sleep(time.Until(c.at.Add(by)))
		_, _ = to.Write(c.bytes) // after an error, the connection is closed anyway
	}
}
