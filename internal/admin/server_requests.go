package admin

import (
	"bufio"
	"encoding/gob"
	"io"
	"net"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge/admintime"
)

// A requestReader reads the requests of one connection. For each, call read, watch and wait in that
// order. It ignores errors from setting deadlines, which resurface in the next read.
type requestReader struct {
	proofConn
	limited  io.LimitedReader // what is left of requestBytes for one request
	buf      *bufio.Reader
	dec      *gob.Decoder
	watching sync.WaitGroup
}

func newRequestReader(conn *net.UnixConn) *requestReader {
	r := &requestReader{proofConn: proofConn{conn: conn}}
	r.limited = io.LimitedReader{R: &r.proofConn, N: requestBytes}
	r.buf = bufio.NewReader(&r.limited)
	r.dec = gob.NewDecoder(r.buf)
	return r
}

// read returns the next request. The caller must close its proof, if it has one.
func (r *requestReader) read() (*request, error) {
	_ = r.conn.SetReadDeadline(time.Now().Add(admintime.Request))
	q := new(request)
	if err := r.dec.Decode(q); err != nil {
		return nil, err
	}
	_ = r.conn.SetReadDeadline(time.Time{})
	q.proof = r.proof
	r.proof = nil
	r.limited.N = requestBytes
	return q, nil
}

// watch arranges for disconnected to be called if the connection ends before another request begins.
func (r *requestReader) watch(disconnected func()) {
	r.watching.Go(func() {
		if _, err := r.buf.Peek(1); err != nil {
			disconnected()
		}
	})
}

// wait returns when another request begins, or the client has disconnected. A client that is idle
// for admintime.Request counts as disconnected.
func (r *requestReader) wait() {
	_ = r.conn.SetReadDeadline(time.Now().Add(admintime.Request))
	r.watching.Wait()
}

// close closes the connection, and the proof of an incomplete request.
func (r *requestReader) close() {
	r.conn.Close()
	r.watching.Wait()
	if r.proof != nil {
		r.proof.Close()
	}
}
