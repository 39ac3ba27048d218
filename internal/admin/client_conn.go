package admin

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/admintime"
	"github.com/liap-tui/savepoint/internal/sys/unixsocket"
)

// A clientConn is a connection that carries one call at a time. Calls reuse it, because setting up
// its encoder and decoder costs many times as much as a read.
type clientConn struct {
	proofConn
	buf    *bufio.Reader
	enc    *gob.Encoder
	dec    *gob.Decoder
	reused bool
	detach func() bool // from the call's context; returns false if that has closed the connection
}

// acquire returns an idle connection or a new one. It is closed if ctx is done before its release.
func (c *Client) acquire(ctx context.Context) (r *clientConn, err error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if r = c.idle.take(); r == nil {
		if r, err = c.connect(ctx); err != nil {
			return nil, err
		}
	}
	r.detach = context.AfterFunc(ctx, func() { r.conn.Close() })
	return r, nil
}

func (c *Client) connect(ctx context.Context) (*clientConn, error) {
	dialing, cancel := context.WithTimeout(ctx, admintime.Dial)
	defer cancel()
	conn, err := unixsocket.Dial(dialing, c.socket)
	if err != nil {
		return nil, errors.Join(context.Cause(ctx), fmt.Errorf("%w: %w", engine.ErrUnavailable, err))
	}
	r := &clientConn{proofConn: proofConn{conn: conn}, buf: bufio.NewReaderSize(conn, bufferBytes)}
	r.enc = gob.NewEncoder(&r.proofConn)
	r.dec = gob.NewDecoder(r.buf)
	return r, nil
}

// release ends a call's use of r. A connection is reusable if the entire response has been read.
func (c *Client) release(r *clientConn, reusable bool) {
	if open := r.detach(); open && reusable {
		c.idle.put(r)
	} else {
		r.conn.Close()
	}
}

// endWait is how long endsNext waits. Tests lengthen it.
var endWait = 10 * time.Millisecond

// endsNext reads one more frame of a response that the caller has left, and reports whether it is
// the final one. That is common, because a caller that wants one state or one page stops at the last
// item. It waits only briefly, since the server may be searching for a further item.
func (r *clientConn) endsNext() bool {
	var f frame
	return r.conn.SetReadDeadline(time.Now().Add(endWait)) == nil && r.dec.Decode(&f) == nil && f.Last
}

// idleConns holds a client's connections between calls.
type idleConns struct {
	mu     sync.Mutex
	conns  []*clientConn
	closed bool
}

// take removes and returns the connection that was used last, or nil if there is none.
func (p *idleConns) take() *clientConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.conns) - 1
	if last < 0 {
		return nil
	}
	r := p.conns[last]
	p.conns = p.conns[:last]
	r.reused = true
	return r
}

// put keeps r for a later call, or else closes it.
func (p *idleConns) put(r *clientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.conns) == maxConnections {
		r.conn.Close()
		return
	}
	p.conns = append(p.conns, r)
}

func (p *idleConns) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.conns {
		r.conn.Close()
	}
	p.conns = nil
	p.closed = true
}
