package handover

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

const (
	// Streams and idle connections leave the old process at random times within a period that grows
	// with their number, so that their reconnects do not delay moves.
	spreadEach = 2 * time.Millisecond
	maxSpread  = 4 * time.Second

	// hijackGrace is how long a hijacked connection stays open after its context is canceled.
	hijackGrace = time.Second
)

// afterGrace calls f after hijackGrace. Tests replace it.
var afterGrace = func(f func()) { time.AfterFunc(hijackGrace, f) }

// spread calls f after a random delay, so that n such calls do not all run at once. The maximum
// delay grows with n, up to maxSpread.
func spread(n int, f func()) {
	time.AfterFunc(rand.N(min(time.Duration(n+1)*spreadEach, maxSpread)), f)
}

// A gate passes requests to the current handler, holds them back while there is none, and tracks
// those that are running.
type gate struct {
	afterGrace func(f func()) // a copy of the variable, because timers can outlive Serve

	mu      sync.Mutex
	handler http.Handler  // nil while paused
	opened  chan struct{} // closed when the pause ends
	running map[*request]struct{}
	exiting bool // the process is exiting, so new streams must end too
}

func (g *gate) init() {
	g.afterGrace = afterGrace
	g.opened, g.running = make(chan struct{}), map[*request]struct{}{}
}

// open directs held and future requests to h.
func (g *gate) open(h http.Handler) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.handler == nil {
		close(g.opened)
	}
	g.handler = h
}

// pause holds back new requests until the next call of open.
func (g *gate) pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.handler, g.opened = nil, make(chan struct{})
}

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	for {
		q, h := g.enter(w, r)
		if !q.serve(h, r) {
			return
		}
	}
}

// enter waits until the gate is open and registers the request. It waits even if the request's
// context is done, because the client may still be listening, and only a handler can answer it.
func (g *gate) enter(w http.ResponseWriter, r *http.Request) (*request, http.Handler) {
	for {
		g.mu.Lock()
		h, opened := g.handler, g.opened
		if h != nil {
			q := newRequest(g, w, r)
			_, q.forwarded = h.(*forwarder)
			g.running[q] = struct{}{}
			g.mu.Unlock()
			return q, h
		}
		g.mu.Unlock()
		<-opened
	}
}

// filter returns the running requests for which keep returns true. keep runs with g.mu held.
func (g *gate) filter(keep func(*request) bool) (found []*request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for q := range g.running {
		if keep(q) {
			found = append(found, q)
		}
	}
	return found
}

// awaitSlow waits for the running requests that cannot be repeated and have already run for longer
// than age. Such requests would probably outlast a pause of the gate, so the pause begins only
// after they have finished.
func (g *gate) awaitSlow(ctx context.Context, age time.Duration) {
	for _, q := range g.filter(func(q *request) bool { return q.blocks() && time.Since(q.began) > age }) {
		select {
		case <-q.doneOrStream:
		case <-ctx.Done():
		}
	}
}

// awaitRunning waits for the running requests that block the handover (see request.blocks).
//
// It waits up to limit. An earlier deadline of ctx shortens the wait, but not below drain. For a
// request that can be repeated, it waits only until that request has run for a tenth of drain.
// That is enough for an ordinary read, and a long poll would outlast any wait.
func (g *gate) awaitRunning(ctx context.Context, drain, limit time.Duration) {
	began := time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		limit = max(drain, min(limit, deadline.Sub(began)))
	}
	for _, q := range g.filter(func(q *request) bool { return q.repeatable && !q.retired }) {
		q.await(q.began.Add(drain / 10))
	}
	for _, q := range g.filter((*request).blocks) {
		q.await(began.Add(limit))
	}
}

// retire marks the running requests as belonging to a database that is about to close. Those that
// can be repeated are canceled, and pass through the gate again.
//
// It returns how many requests still block the handover. If there are any, it marks none unless
// force is set. Counting and marking are atomic, because a GET blocks once it begins to respond.
func (g *gate) retire(force bool) (late int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for q := range g.running {
		if q.blocks() {
			late++
		}
	}
	if late > 0 && !force {
		return late
	}
	for q := range g.running {
		q.retired = true
		if q.repeatable {
			q.abandoned = true
			q.cancel()
		}
	}
	return late
}

// endRetired ends the requests that retire has marked and that are still running: streams, and
// requests that did not finish before their database closed.
func (g *gate) endRetired() {
	retired := g.filter(func(q *request) bool { return q.retired })
	for _, q := range retired {
		spread(len(retired), q.end)
	}
}

// endStreams ends all present and future streams. Requests that have not changed anything, such as
// long polls, are canceled after drain.
func (g *gate) endStreams(drain time.Duration) {
	g.exit()
	for _, q := range g.filter(func(q *request) bool { return q.stream || q.retired }) {
		q.end()
	}
	time.AfterFunc(drain, func() {
		for _, q := range g.filter(func(q *request) bool { return q.repeatable }) {
			q.end()
		}
	})
}

// exit records that the process is exiting. Any stream that begins afterwards is ended after
// hijackGrace.
func (g *gate) exit() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.exiting = true
}

// empty reports whether no request is running and no hijacked connection is open.
func (g *gate) empty() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.running) == 0
}

// abort fails a request without a response: the server closes its connection, or resets its HTTP/2
// stream. If a handler merely returned, the server would respond with 200 OK.
func abort(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
