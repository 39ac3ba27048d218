package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/histogram"
	"github.com/liap-tui/savepoint/report"
)

// mostStreams is how many streams may be open at once.
const mostStreams = 256

var errStreams = errors.New("too many pages are open")

// stream sends server-sent events.
type stream struct {
	w      http.ResponseWriter
	ctrl   *http.ResponseController
	client <-chan struct{} // closed when it has gone
	server <-chan struct{} // closed when it shuts down
}

// open begins a stream. The caller calls end.
func (h *handler) open(w http.ResponseWriter, r *http.Request) (s *stream, end func(), err error) {
	if r.Method != http.MethodGet {
		return nil, nil, wrongf("use GET: this is a stream")
	}
	select {
	case h.streams <- struct{}{}:
	default:
		return nil, nil, errStreams
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no")
	s = &stream{w, http.NewResponseController(w), r.Context().Done(), h.shutdown.of(r)}
	return s, func() {
		_ = s.ctrl.SetWriteDeadline(time.Time{}) // the connection may serve the next request
		<-h.streams
	}, nil
}

// wait waits until the clock is at a multiple of every, so that all streams wake together. It reports whether the stream goes on.
func (s *stream) wait(every time.Duration) bool {
	now := time.Now()
	select {
	case <-s.client:
	case <-s.server:
	case <-time.After(now.Truncate(every).Add(every).Sub(now)):
		return true
	}
	return false
}

// shutdowns has a channel for each server that the handler is mounted in. Server.Shutdown waits for all requests, and does not tell them: without the
// channel an open page would hold it up for ever.
type shutdowns struct {
	mu      sync.Mutex
	servers map[*http.Server]chan struct{}
}

// of returns a channel that is closed when the server of a request shuts down.
func (s *shutdowns) of(r *http.Request) <-chan struct{} {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	begun := s.servers[server]
	if begun == nil {
		begun = make(chan struct{})
		if s.servers == nil {
			s.servers = map[*http.Server]chan struct{}{}
		}
		s.servers[server] = begun
		server.RegisterOnShutdown(sync.OnceFunc(func() { close(begun) })) // Shutdown may be called twice
	}
	return begun
}

func appendEvent(b []byte, event string, v any) []byte {
	data, _ := json.Marshal(v) // of the package's own types
	return fmt.Appendf(b, "event: %s\ndata: %s\n\n", event, data)
}

// write sends events. The error means that the client has gone, or does not read.
func (s *stream) write(events []byte) error {
	_ = s.ctrl.SetWriteDeadline(time.Now().Add(10 * time.Second)) // a writer without deadlines does not need one
	if _, err := s.w.Write(events); err != nil {
		return err
	}
	return s.ctrl.Flush()
}

// sample is what the database did in one second.
type sample struct {
	Time   int64   `json:"time"`   // in milliseconds since 1970
	Writes float64 `json:"writes"` // a second
	Reads  float64 `json:"reads"`  // a second
	P50    float64 `json:"p50"`    // of the writes, in milliseconds
	P99    float64 `json:"p99"`
	Queue  int     `json:"queue"` // writes that wait for the disk
}

// live sends a sample each second, and the overview with the latest machines every other second.
func (h *handler) live(w http.ResponseWriter, r *http.Request) error {
	s, end, err := h.open(w, r)
	if err != nil {
		return err
	}
	defer end()
	b, err := h.appendOverview(r.Context(), nil, new(time.Time))
	if err != nil {
		return err
	}
	for err == nil && s.write(b) == nil && s.wait(time.Second) { // until the database is closed, or the client has gone
		b, err = h.beat(r.Context())
	}
	return nil
}

// pulse is what all streams of live send in one second. The first of them makes it, so that nothing runs while no page is open.
type pulse struct {
	mu     sync.Mutex
	at     time.Time
	stats  report.Stats
	events []byte
	latest time.Time // when the latest machines are due
}

// beat returns the events of this second.
func (h *handler) beat(ctx context.Context) ([]byte, error) {
	p := &h.pulse
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Unix() == p.at.Unix() {
		return p.events, nil
	}
	stats, _, err := h.status(ctx)
	if err != nil {
		return nil, err
	}
	var b []byte
	if since := now.Sub(p.at); since < 5*time.Second { // otherwise nobody has looked
		b = appendEvent(b, "sample", sampleOf(&p.stats, &stats, now, since.Seconds()))
	}
	if b == nil || now.Unix()/2 != p.at.Unix()/2 {
		if b, err = h.appendOverview(ctx, b, &p.latest); err != nil {
			return nil, err
		}
	}
	p.at, p.stats, p.events = now, stats, b
	return b, nil
}

// appendOverview appends the overview, and the latest machines unless it is before *due. Where those are hard to find, they are due less often.
func (h *handler) appendOverview(ctx context.Context, b []byte, due *time.Time) ([]byte, error) {
	o, err := h.overviewOf(ctx)
	if err != nil {
		return nil, err
	}
	b = appendEvent(b, "overview", o)
	if start := time.Now(); start.After(*due) {
		if list, err := h.latest(ctx, o.Kinds); err == nil { // the list of machines says what is wrong
			b = appendEvent(b, "latest", list)
		}
		*due = start.Add(min(200*time.Since(start), 10*time.Second))
	}
	return b, nil
}

func sampleOf(before, now *report.Stats, at time.Time, seconds float64) sample {
	var took [len(report.Latency{}.Within)]int64
	var all int64
	for _, op := range []string{"append", "update", "save"} {
		a, b := before.Operations[op], now.Operations[op]
		for i := range took {
			took[i] += b.Within[i] - a.Within[i]
		}
		all += b.Count - a.Count
	}
	return sample{Time: at.UnixMilli(), Writes: float64(now.Saves-before.Saves) / seconds, Reads: float64(now.Loads-before.Loads) / seconds,
		P50: quantile(took[:], all, 0.5), P99: quantile(took[:], all, 0.99), Queue: now.Queue.Steps}
}

// quantile returns the time in which a part of the operations has ended, in milliseconds. within has how many took at most each of the bounds.
func quantile(within []int64, all int64, part float64) float64 {
	want, low, below := part*float64(all), 0.0, 0.0
	if all <= 0 {
		return 0
	}
	for i, n := range within {
		bound, n := float64(histogram.Bounds[i])/float64(time.Millisecond), float64(n)
		if n >= want {
			return low + (bound-low)*(want-below)/max(1, n-below)
		}
		low, below = bound, n
	}
	return low
}
