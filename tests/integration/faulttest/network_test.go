//go:build linux

package faulttest

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A network connects one client to the members of a store. The members listen on Unix sockets, so
// that no concurrent test can take their ports while they restart.
type network struct {
	addrs                     []string
	holdRequests, holdReplies atomic.Bool
	links                     sync.Map // the keys are of type *link
}

type link struct {
	client, member   net.Conn
	stranded, closed atomic.Bool
}

func (k *link) close() {
	k.client.Close()
	k.member.Close()
	k.closed.Store(true)
}

func newNetwork(t *testing.T, sockets []string) *network {
	n := new(network)
	t.Cleanup(func() { n.each((*link).close) })
	for _, socket := range sockets {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { l.Close() })
		n.addrs = append(n.addrs, l.Addr().String())
		go n.accept(l, socket)
	}
	return n
}

func (n *network) accept(l net.Listener, socket string) {
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		member, err := net.Dial("unix", socket)
		if err != nil {
			client.Close()
			continue
		}
		k := &link{client: client, member: member}
		n.links.Store(k, nil)
		go n.forward(k, member, client, &n.holdRequests)
		go n.forward(k, client, member, &n.holdReplies)
	}
}

// forward copies one direction of a link. It holds back the end of the stream like any data.
func (n *network) forward(k *link, to, from net.Conn, hold *atomic.Bool) {
	defer n.links.Delete(k)
	defer k.close()
	buf := make([]byte, 16<<10)
	for {
		size, readErr := from.Read(buf)
		for (hold.Load() || k.stranded.Load()) && !k.closed.Load() {
			time.Sleep(poll)
		}
		if _, err := to.Write(buf[:size]); err != nil || readErr != nil {
			return
		}
	}
}

func (n *network) each(fn func(*link)) {
	for k := range n.links.Range {
		fn(k.(*link))
	}
}

func (n *network) hold(requests, replies bool) {
	n.holdRequests.Store(requests)
	n.holdReplies.Store(replies)
}
