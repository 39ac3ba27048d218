package handover

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A plainConn is an unencrypted HTTP/1 connection, which can move to another process: either while
// it is idle, or together with a request that has not run. Closing the connection instead would
// lose any request that the client has just sent.
//
// The server reports http.StateIdle even if it has read ahead into the next request, so plainConn
// also watches what the server does next. The server sets a deadline, waits until it has four
// bytes, and sets another deadline. It has read nothing ahead only if it offers its entire buffer
// to a Read between those two deadlines. TestHTTP_PipelinedRequest checks this for each length.
type plainConn struct {
	net.Conn
	private bool // it was accepted at the private port

	mu          sync.Mutex
	unread      []byte // already taken from Conn, and returned by the next Read
	bufferSize  int    // the length of the server's first Read
	used        bool   // the server has received a byte
	waiting     bool   // the server has received nothing since it reported StateIdle
	deadlines   int    // the number of read deadlines since then
	idle        bool   // a Read is in progress, and the server has no part of a request
	interrupted bool   // moveTo has set a deadline to end that Read
	successor   *peer  // set by moveTo
}

// sendTo passes c to next, after which the caller closes it.
func (c *plainConn) sendTo(next *peer, unread []byte) error {
	m := message{Type: msgConnection, Unread: unread}
	if c.private {
		m.Type = msgPrivate
	}
	return next.sendWith(m, c.Conn.(passable))
}

// moveTo passes the connection to next as soon as it is idle.
func (c *plainConn) moveTo(next *peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.successor = next
	if c.idle {
		c.interrupted = true
		_ = c.Conn.SetReadDeadline(time.Unix(1, 0)) // It fails only if the connection is closed.
	}
}

// moveWith passes the connection to next together with r, whose body must be unread. The server of
// next parses r again, and responds to the client directly. If moveWith returns false, nothing has
// happened. Otherwise the connection is closed in this process, even after an error.
func (c *plainConn) moveWith(w http.ResponseWriter, r *http.Request, next *peer) (bool, error) {
	head := encodeHead(r)
	if len(head) > maxMessage/2 { // Base64 and the buffered bytes need the rest.
		return false, nil
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return false, nil
	}
	defer c.Close()
	ahead, _ := buffered.Peek(buffered.Reader.Buffered()) // It cannot fail for buffered bytes.
	return true, c.sendTo(next, slices.Concat(head, ahead, c.unread))
}

// encodeHead returns a request line and a header that a server parses as r.
func encodeHead(r *http.Request) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s %s\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Proto, r.Host)
	for _, coding := range r.TransferEncoding {
		fmt.Fprintf(&b, "Transfer-Encoding: %s\r\n", coding)
	}
	for name := range r.Trailer {
		fmt.Fprintf(&b, "Trailer: %s\r\n", name)
	}
	_ = r.Header.Write(&b) // A Buffer does not fail.
	b.WriteString("\r\n")
	return b.Bytes()
}

// setState records the state that the server has reported.
func (c *plainConn) setState(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting, c.deadlines = state == http.StateIdle, 0
}

func (c *plainConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadlines++
	c.mu.Unlock()
	return c.Conn.SetReadDeadline(t)
}

// awaitRequest waits for the first byte of a request. It returns false if the connection ends or
// moves first. The server must not have the connection yet.
func (c *plainConn) awaitRequest() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unread) == 0 {
		first := make([]byte, 1)
		n, _ := c.readOrMove(first, true)
		c.unread = first[:n]
	}
	return len(c.unread) > 0
}

// Read reads from the connection, or passes the connection to the new process if moveTo was called
// and the connection is idle. Once the connection has moved, Read returns io.EOF. The HTTP server
// then closes only this process's descriptor, and the client stays connected.
func (c *plainConn) Read(b []byte) (n int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.used {
		c.bufferSize = len(b)
	}
	if len(c.unread) > 0 {
		n = copy(b, c.unread)
		c.unread = c.unread[n:]
	} else {
		n, err = c.readOrMove(b, !c.used || (c.waiting && c.deadlines < 2 && len(b) == c.bufferSize))
	}
	if n > 0 {
		c.used, c.waiting = true, false
	}
	return n, err
}

// readOrMove implements Read. The caller holds c.mu, which is released during the wait.
func (c *plainConn) readOrMove(b []byte, idle bool) (int, error) {
	for {
		if next := c.successor; next != nil && idle {
			c.successor = nil // If it cannot move, its next request is forwarded.
			if c.sendTo(next, nil) == nil {
				c.Conn.Close()
				return 0, io.EOF
			}
		}
		c.idle = idle
		c.mu.Unlock()
		n, err := c.Conn.Read(b)
		c.mu.Lock()
		c.idle = false
		if !c.interrupted {
			return n, err
		}
		c.interrupted = false
		_ = c.Conn.SetReadDeadline(time.Time{}) // See moveTo.
		if n > 0 {
			return n, err
		}
	}
}

// CloseWrite lets the server deliver an error response before it closes the connection.
func (c *plainConn) CloseWrite() error {
	return c.Conn.(interface{ CloseWrite() error }).CloseWrite()
}

// A connQueue is a listener that yields the connections pushed into it. It lets one http.Server
// keep running while the real listener is paused, and serve connections from other sources.
type connQueue struct {
	conns     chan net.Conn
	accepting chan struct{} // closed by the first Accept
	closed    chan struct{}

	acceptOnce, closeOnce sync.Once
}

func newConnQueue() *connQueue {
	return &connQueue{conns: make(chan net.Conn), accepting: make(chan struct{}), closed: make(chan struct{})}
}

// push passes c to a call of Accept. It returns false if the queue is closed first.
func (l *connQueue) push(c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
		return false
	}
}

func (l *connQueue) Accept() (net.Conn, error) {
	l.acceptOnce.Do(func() { close(l.accepting) })
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *connQueue) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

func (l *connQueue) Addr() net.Addr { return &net.TCPAddr{} }
