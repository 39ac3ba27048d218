package inspect

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/histogram"
	"github.com/liap-tui/savepoint/internal/sse"
	"github.com/liap-tui/savepoint/report"
)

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
	b, err := h.appendOverview(r.Context(), nil, new(time.Time))
	if err != nil {
		return err
	}
	return h.stream(w, r, func(s *sse.Stream) {
		for err == nil && s.Send(b) == nil && wait(s, time.Second) {
			b, err = h.beat(s.Context()) // fails once the database is closed
		}
	})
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
