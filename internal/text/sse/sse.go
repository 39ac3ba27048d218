// Package sse writes server-sent events, for packages view and inspect.
package sse

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

const (
	// A browser waits for a random time in this range before it reconnects. A deploy ends all
	// streams together, and they should come back soon but not all in the same instant.
	minRetry, maxRetry = 200 * time.Millisecond, 600 * time.Millisecond

	writeTimeout = 10 * time.Second // a client that accepts no data for this long is dropped
	closeTimeout = time.Second      // the same, once the stream has ended
)

// A Stream is an HTTP response that sends server-sent events.
type Stream struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	w      http.ResponseWriter
	ctrl   *http.ResponseController

	background sync.WaitGroup
	detach     func() bool // stops watching for the server's shutdown

	writing  sync.Mutex // held during a write
	deadline sync.Mutex // held while the write deadline is set
}

// Open sends the response headers and starts the stream. It sends the event "alive" at a fixed
// interval, regardless of other events. The handler must call Close before it returns.
func Open(w http.ResponseWriter, r *http.Request, heartbeat time.Duration) *Stream {
	s := &Stream{w: w, ctrl: http.NewResponseController(w)}
	s.ctx, s.cancel = context.WithCancelCause(r.Context())
	s.detach = context.AfterFunc(shutdownOf(r), func() { s.cancel(http.ErrServerClosed) })

	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store, no-transform")
	h.Set("X-Accel-Buffering", "no") // By default nginx holds a response back until its buffer is full.
	retry := minRetry + rand.N(maxRetry-minRetry)
	// If w cannot flush, the first Send reports it. The client then gets one event per request.
	_ = s.write(fmt.Appendf(nil, "retry: %d\n\n", retry.Milliseconds()))
	if r.Method == http.MethodHead {
		s.cancel(nil)
	}

	s.background.Go(func() { s.beat(heartbeat) })
	s.background.Go(func() {
		<-s.ctx.Done()
		s.limitWrite(closeTimeout) // A blocked write must not delay a shutdown.
	})
	return s
}

// Context returns a context that is done when the client disconnects, a write fails or the server
// shuts down.
func (s *Stream) Context() context.Context { return s.ctx }

// Send writes and flushes events that were formatted by [Append]. An error ends the stream. It
// matches http.ErrNotSupported if the ResponseWriter cannot flush.
func (s *Stream) Send(events []byte) error {
	err := s.write(events)
	if err != nil {
		s.cancel(err)
	}
	return err
}

// Close ends the stream. It does not use the ResponseWriter after it has returned.
func (s *Stream) Close() {
	s.detach()
	s.cancel(nil)
	s.background.Wait()
}

func (s *Stream) beat(interval time.Duration) {
	alive := Append(nil, "alive", nil)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			_ = s.Send(alive) // An error cancels s.ctx.
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Stream) write(b []byte) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.limitWrite(writeTimeout)
	defer s.limitWrite(0)
	if _, err := s.w.Write(b); err != nil {
		return err
	}
	return s.ctrl.Flush()
}

// limitWrite sets the write deadline to limit from now, overriding Server.WriteTimeout. A limit of
// zero clears the deadline. That is needed between writes, because HTTP/2 resets even an idle
// stream at its deadline. Once the stream has ended, limitWrite always uses closeTimeout, which
// then also applies to writing the end of the response.
func (s *Stream) limitWrite(limit time.Duration) {
	s.deadline.Lock()
	defer s.deadline.Unlock()
	var deadline time.Time
	if s.ctx.Err() != nil {
		deadline = time.Now().Add(closeTimeout)
	} else if limit > 0 {
		deadline = time.Now().Add(limit)
	}
	_ = s.ctrl.SetWriteDeadline(deadline) // Some wrappers do not support deadlines.
}

// Append appends an event to b. An empty name means the default, "message". data must not contain
// line breaks, which holds for every result of json.Marshal.
func Append(b []byte, name string, data []byte) []byte {
	if name != "" {
		b = fmt.Appendf(b, "event: %s\n", name)
	}
	return fmt.Appendf(b, "data: %s\n\n", data)
}
