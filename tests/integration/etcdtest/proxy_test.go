package etcdtest

import (
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// proxy sits between an engine and the cluster, and drops traffic when the test tells it to.
type proxy struct {
	net.Listener
	target string

	mu     sync.Mutex
	conns  map[net.Conn]bool
	closed bool // no connection is accepted
	losing int
	rng    *rand.Rand
}

const (
	losingNothing = iota
	losingRequest
	losingAnswer
	losingAll // from now on
)

func newProxy(t *testing.T, target string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{Listener: l, target: target, conns: map[net.Conn]bool{}, rng: rand.New(rand.NewPCG(long.Seed(t), 0))}
	go p.serve()
	t.Cleanup(func() {
		l.Close()
		p.separate(true)
	})
	return p
}

func (p *proxy) serve() {
	for {
		client, err := p.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.target)
		if err != nil || !p.add(client, server) {
			client.Close()
			continue
		}
		go p.copy(server, client, losingRequest)
		go p.copy(client, server, losingAnswer)
	}
}

func (p *proxy) add(conns ...net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range conns {
		if p.closed {
			c.Close()
		} else {
			p.conns[c] = true
		}
	}
	return !p.closed
}

// separate disconnects the engine from the cluster or, if on is false, lets it reconnect.
func (p *proxy) separate(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed = on; on {
		p.cut()
	}
}

func (p *proxy) cut() {
	for c := range p.conns {
		c.Close()
	}
	clear(p.conns)
	p.losing = losingNothing
}

// loseNext drops the next request or the next response, and then closes the connection.
func (p *proxy) loseNext() {
	p.mu.Lock()
	p.losing = losingRequest + p.rng.IntN(2)
	p.mu.Unlock()
}

// loses reports whether to drop data that travels in the direction way.
func (p *proxy) loses(way int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.losing != way {
		return p.losing == losingAll
	}
	p.losing = losingAll
	time.AfterFunc(2*time.Millisecond, func() { // the cluster may or may not have executed the request by then
		p.mu.Lock()
		p.cut()
		p.mu.Unlock()
	})
	return true
}

func (p *proxy) copy(to, from net.Conn, way int) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if p.loses(way) {
			continue
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}
