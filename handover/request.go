package handover

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var errAbandoned = errors.New("handover: the request was canceled in this process, and will be repeated in the new process")

// A request represents one running call of an HTTP handler. It is also the ResponseWriter that the
// handler receives, so that the gate can tell when the response begins or becomes a stream. It
// has every method of the writers of net/http, because frameworks assert them without checking.
type request struct {
	http.ResponseWriter
	gate         *gate
	ctx          context.Context
	cancel       context.CancelFunc
	began        time.Time
	safe         bool          // a GET or HEAD without a body
	grpc         bool          // a gRPC call
	forwarded    bool          // the handler is the forwarder
	hasBody      atomic.Bool   // the handler has called Write
	doneOrStream chan struct{} // closed when the handler returns or the request becomes a stream

	notify sync.Once
	gone   chan bool // the result of CloseNotify

	// The rest is guarded by gate.mu.
	repeatable bool     // safe, and no response has begun
	responded  bool     // the response has begun
	ended      bool     // end has canceled the context
	midway     bool     // it did so after the response had begun
	stream     bool     // see the package comment
	retired    bool     // its database is closing or closed
	abandoned  bool     // its response is discarded, and the request is repeated
	returned   bool     // the handler has returned
	hijacked   net.Conn // until it is closed
}

func newRequest(g *gate, w http.ResponseWriter, r *http.Request) *request {
	q := &request{ResponseWriter: w, gate: g, began: time.Now(), doneOrStream: make(chan struct{})}
	q.ctx, q.cancel = context.WithCancel(r.Context())
	q.safe = (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0
	q.repeatable, q.grpc = q.safe, isGRPC(r.Header)
	return q
}

// serve calls h, and reports whether the request must be repeated.
func (q *request) serve(h http.Handler, r *http.Request) (repeat bool) {
	inner := r.WithContext(q.ctx)
	if q.safe {
		inner = r.Clone(q.ctx) // A repeated request must not see the handler's changes.
	}
	defer func() {
		r.MultipartForm = inner.MultipartForm // The server removes its temporary files.
		repeat = q.finish()
		if repeat {
			_ = recover() // A handler may abort when its writes fail.
			clear(q.Header())
		}
	}()
	h.ServeHTTP(q, inner)
	q.gate.mu.Lock()
	ended := q.ended
	responded := q.responded
	retiredStream := q.retired && q.stream && q.hijacked == nil
	midway := q.midway && !q.stream
	q.gate.mu.Unlock()
	switch {
	case q.grpc:
		if ended {
			setUnavailable(q.Header())
		}
	case ended && !responded: // The handler has given up, which must not look like a success.
		abort(q, r)
	case midway && q.Header().Get("Content-Length") == "": // Its client could not tell that a part is missing.
		abort(q, r)
	case retiredStream:
		// A stream often ends because the database has closed. Its client should not reconnect yet.
		<-q.ctx.Done()
	}
	return false
}

// finish records that the handler has returned. It reports whether the request was abandoned, which
// means that its response was discarded and the request must be repeated.
func (q *request) finish() bool {
	q.cancel()
	return q.locked(func() bool {
		q.returned, q.repeatable = true, false
		if !q.stream {
			close(q.doneOrStream)
		}
		if q.hijacked == nil {
			delete(q.gate.running, q)
		}
		return q.abandoned
	})
}

func (q *request) locked(f func() bool) bool {
	q.gate.mu.Lock()
	defer q.gate.mu.Unlock()
	return f()
}

// blocks reports whether closing the database could make the request fail. The caller holds
// gate.mu.
func (q *request) blocks() bool { return !q.stream && !q.repeatable && !q.retired }

// await waits until the handler returns or the request becomes a stream. It returns false if the
// deadline passes first.
func (q *request) await(deadline time.Time) bool {
	select {
	case <-q.doneOrStream:
		return true
	case <-time.After(time.Until(deadline)):
		return false
	}
}

// end cancels the request's context. If the request has a hijacked connection that is still open
// after hijackGrace, end closes that connection.
//
// A gRPC call is canceled only after hijackGrace, because a unary call looks like a stream between
// its message and its status.
func (q *request) end() {
	cancel := func() {
		q.locked(func() bool {
			if !q.ended {
				q.ended, q.midway = true, q.responded
			}
			return true
		})
		q.cancel()
	}
	if q.grpc {
		q.gate.afterGrace(cancel)
		return
	}
	cancel()
	q.gate.afterGrace(q.closeHijacked)
}

func (q *request) closeHijacked() {
	q.gate.mu.Lock()
	c := q.hijacked
	q.gate.mu.Unlock()
	if c != nil {
		c.Close()
	}
}

// respond records that the response has begun, so the request can no longer be repeated. If stream
// is set, it also marks the request as a stream. It returns false if the request was abandoned, in
// which case the caller must not write the response.
func (q *request) respond(stream bool) bool {
	return q.locked(func() bool {
		if q.abandoned {
			return false
		}
		q.repeatable, q.responded = false, true
		if stream && !q.stream && !q.returned {
			q.stream = true
			close(q.doneOrStream)
			if q.gate.exiting {
				q.gate.afterGrace(q.end)
			}
		}
		return true
	})
}

func (q *request) WriteHeader(status int) {
	// Any number of informational responses may precede the real one, whichever process writes it.
	informational := status < http.StatusOK && status != http.StatusSwitchingProtocols
	if informational || q.respond(false) {
		q.ResponseWriter.WriteHeader(status)
	}
}

func (q *request) Write(b []byte) (int, error) {
	if !q.respond(false) {
		return 0, errAbandoned
	}
	q.hasBody.Store(true)
	return q.ResponseWriter.Write(b)
}

func (q *request) WriteString(s string) (int, error) {
	if !q.respond(false) {
		return 0, errAbandoned
	}
	q.hasBody.Store(true)
	return io.WriteString(q.ResponseWriter, s)
}

// ReadFrom copies through Write, so that the request can be repeated until r yields its first byte.
func (q *request) ReadFrom(r io.Reader) (int64, error) { return io.Copy(struct{ io.Writer }{q}, r) }

// CloseNotify follows the request's context, so a handover ends a stream as a disconnection does.
func (q *request) CloseNotify() <-chan bool {
	q.notify.Do(func() {
		q.gone = make(chan bool, 1)
		context.AfterFunc(q.ctx, func() { q.gone <- true })
	})
	return q.gone
}

func (q *request) Push(target string, opts *http.PushOptions) error {
	if p, ok := q.ResponseWriter.(http.Pusher); ok {
		return p.Push(target, opts)
	}
	return http.ErrNotSupported
}

func (q *request) SetReadDeadline(t time.Time) error {
	return http.NewResponseController(q.ResponseWriter).SetReadDeadline(t)
}

func (q *request) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(q.ResponseWriter).SetWriteDeadline(t)
}

func (q *request) EnableFullDuplex() error {
	return http.NewResponseController(q.ResponseWriter).EnableFullDuplex()
}

// Unwrap is for [http.ResponseController].
func (q *request) Unwrap() http.ResponseWriter { return q.ResponseWriter }

func (q *request) Flush() { _ = q.FlushError() } // The next write reports the error.

func (q *request) FlushError() error {
	// The forwarder flushes every response of unknown length.
	stream := !q.forwarded && (q.safe || (q.grpc && q.hasBody.Load()))
	if !q.respond(stream || strings.HasPrefix(q.Header().Get("Content-Type"), "text/event-stream")) {
		return errAbandoned
	}
	return http.NewResponseController(q.ResponseWriter).Flush()
}

func (q *request) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !q.respond(false) {
		return nil, nil, errAbandoned
	}
	c, buffered, err := http.NewResponseController(q.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	c = &hijackedConn{Conn: c, request: q}
	q.locked(func() bool { q.hijacked = c; return true })
	q.respond(true)
	return c, buffered, nil
}

// A hijackedConn is a connection that a handler has hijacked. The gate counts its request as
// running until the connection is closed, which may be long after the handler has returned.
type hijackedConn struct {
	net.Conn
	request *request
	once    sync.Once
}

func (c *hijackedConn) Close() error {
	defer c.once.Do(func() {
		q := c.request
		q.gate.mu.Lock()
		defer q.gate.mu.Unlock()
		q.hijacked = nil
		if q.returned {
			delete(q.gate.running, q)
		}
	})
	return c.Conn.Close()
}
