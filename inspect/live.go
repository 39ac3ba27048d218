package inspect

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/run/histogram"
	"github.com/liap-tui/savepoint/internal/text/sse"
	"github.com/liap-tui/savepoint/report"
)

// A sample is the database's activity during one second.
type sample struct {
	Time   int64   `json:"time"`   // Unix time in milliseconds
	Writes float64 `json:"writes"` // per second
	Reads  float64 `json:"reads"`  // per second
	P50    float64 `json:"p50"`    // write latency in milliseconds
	P99    float64 `json:"p99"`
	Queue  int     `json:"queue"` // writes waiting for the disk
}

// live streams server-sent events for the overview page. It sends a sample each second, and the
// overview with the most recently written machines every other second. A request with the parameter
// "poll" instead gets the most recent event of each name.
func (h *handler) live(w http.ResponseWriter, r *http.Request) error {
	if isPoll(r) {
		_, current, err := h.beat(r.Context())
		if err != nil {
			return err
		}
		return writeEvents(w, current)
	}
	events, err := h.overviewEvents(r.Context(), new(time.Time))
	if err != nil {
		return err
	}
	return h.stream(w, r, func(s *sse.Stream) {
		for err == nil && send(s, events) == nil && wait(s, time.Second) {
			events, _, err = h.beat(s.Context()) // fails once the database is closed
		}
	})
}

// pulse caches the server-sent events of handler.live for one second. The first request in each
// second computes the events, so nothing runs while no page is open.
type pulse struct {
	mu      sync.Mutex
	at      time.Time
	stats   report.Stats
	fresh   []event   // computed in this second
	current []event   // the most recent event of each name
	latest  time.Time // when to send the most recently written machines again
}

// beat returns the server-sent events for the overview page, computing them at most once a second.
// fresh holds the events computed in this second, for streams. current holds the most recent event
// of each name, for polls.
func (h *handler) beat(ctx context.Context) (fresh, current []event, err error) {
	p := &h.pulse
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Unix() == p.at.Unix() {
		return p.fresh, p.current, nil
	}
	stats, _, err := h.status(ctx)
	if err != nil {
		return nil, nil, err
	}
	since := now.Sub(p.at)
	watched := since < 5*time.Second // Otherwise a sample would cover too long a time.
	if !watched || now.Unix()/2 != p.at.Unix()/2 {
		if fresh, err = h.overviewEvents(ctx, &p.latest); err != nil {
			return nil, nil, err
		}
	}
	if watched {
		fresh = append(fresh, newEvent("sample", sampleOf(&p.stats, &stats, now, since.Seconds())))
	}
	current = slices.Clone(fresh)
	for _, old := range p.current {
		if old.name != "sample" && !slices.ContainsFunc(fresh, func(e event) bool { return e.name == old.name }) {
			current = append(current, old)
		}
	}
	p.at = now
	p.stats = stats
	p.fresh = fresh
	p.current = current
	return fresh, current, nil
}

// overviewEvents returns the server-sent event with the overview. If the time *due has passed, it
// adds an event with the most recently written machines, and sets *due to the time of the next such
// event. The longer the machines took to find, the later that time is.
func (h *handler) overviewEvents(ctx context.Context, due *time.Time) ([]event, error) {
	o, err := h.overviewOf(ctx)
	if err != nil {
		return nil, err
	}
	events := []event{newEvent("overview", o)}
	if start := time.Now(); start.After(*due) {
		if list, err := h.latest(ctx, o.Kinds); err == nil { // The list of machines reports the error.
			events = append(events, newEvent("latest", list))
		}
		*due = start.Add(min(200*time.Since(start), 10*time.Second))
	}
	return events, nil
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

// quantile estimates a latency quantile in milliseconds from a histogram. part selects the
// quantile, such as 0.99. all is the number of operations, and within[i] is the number that took at
// most histogram.Bounds[i].
func quantile(within []int64, all int64, part float64) float64 {
	want := part * float64(all)
	low := 0.0
	below := 0.0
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
