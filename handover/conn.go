package handover

import (
	"io"
	"net"
	"sync"
	"time"
)

// A plainConn is an unencrypted HTTP/1 connection, which can move to another process between two
// requests. Closing the connection instead would lose any request that the client has just sent.
type plainConn struct {
	net.Conn
	peeked []byte // returned by the next Read

	mu          sync.Mutex
	idle        bool  // the server is waiting for a request, and has read no part of one
	unanswered  bool  // bytes were read since the last write began
	reading     bool  // a Read is in progress
	interrupted bool  // moveTo has set a deadline to end that Read
	successor   *peer // set by moveTo
}

// moveTo passes the connection to next as soon as it is idle.
func (c *plainConn) moveTo(next *peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.successor = next
	if c.idle && c.reading {
		c.interrupted = true
		_ = c.SetReadDeadline(time.Unix(1, 0)) // It fails only if the connection is closed.
	}
}

// setIdle records whether the server is between two requests.
func (c *plainConn) setIdle(idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The server may read the first byte of a request before it has finished the previous one.
	c.idle = idle && !c.unanswered
}

// Read reads from the connection, or passes the connection to the new process if moveTo was called
// and the connection is idle. Once the connection has moved, Read returns io.EOF. The HTTP server
// then closes only this process's descriptor, and the client stays connected.
func (c *plainConn) Read(b []byte) (int, error) {
	if len(c.peeked) > 0 {
		n := copy(b, c.peeked)
		c.peeked = c.peeked[n:]
		return n, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if next := c.successor; next != nil && c.idle {
			if next.sendWith(message{Type: msgConnection}, c.Conn.(passable)) == nil {
				c.idle = false
				c.Conn.Close()
				return 0, io.EOF
			}
			c.successor = nil // Its requests are forwarded instead.
		}
		c.reading = true
		c.mu.Unlock()
		n, err := c.Conn.Read(b)
		c.mu.Lock()
		c.reading = false
		if n > 0 {
			c.idle, c.unanswered = false, true
		}
		if !c.interrupted {
			return n, err
		}
		c.interrupted = false
		_ = c.SetReadDeadline(time.Time{}) // See moveTo.
		if n > 0 {
			return n, err
		}
	}
}

func (c *plainConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.unanswered = false
	c.mu.Unlock()
	return c.Conn.Write(b)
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
