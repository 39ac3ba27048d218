// Package hedge sends further copies of a request that has had no response, and uses the first
// response to any of them.
//
// etcd's client sends requests to the members in turn, and gRPC needs at least ten seconds to notice
// that one of them is silent. A copy goes to the next member. gRPC specifies hedging, but its Go
// implementation lacks it.
package hedge

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	calmDelay    = 250 * time.Millisecond // before the second copy, so that a healthy cluster gets few
	alertDelay   = 5 * time.Millisecond   // the same while Hedger.Alert reports true
	longestDelay = 500 * time.Millisecond // between later copies, which bounds the wait after an election
	alertTime    = 10 * time.Second

	// A slow request must be able to finish, so the earliest copies keep running, and only the
	// latest one makes way for the next.
	mostRunning = 3
	lifetime    = 24 * time.Second // of a copy, which may share a slow link with the others

	// refusalTime is how long the other copies are awaited after a refusal.
	refusalTime = time.Second
)

// A Hedger learns how long requests of one sort take. Its zero value is ready for concurrent use.
type Hedger struct {
	mu        sync.Mutex
	typical   time.Duration // falls at once and rises gradually, so that one outage hardly counts
	overtaken time.Time     // when a copy last overtook one that had waited for calmDelay
}

// Alert reports whether a member appears to have been silent recently.
func (h *Hedger) Alert() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.overtaken) < alertTime
}

// delay returns how long to wait once n copies have been sent. A cluster that is slow for everyone
// gets no copies, which would only add to its load.
func (h *Hedger) delay(n int) time.Duration {
	d := calmDelay
	if h.Alert() {
		d = alertDelay
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(min(d<<min(max(n-2, 0), 8), longestDelay), 3*h.typical)
}

// ceiling returns how far a request that begins now may raise h.typical. Requests that wait for the
// same outage thus raise it only once.
func (h *Hedger) ceiling() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return 2*h.typical + time.Millisecond
}

func (h *Hedger) answered(took time.Duration, overtook bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.typical = took
	if overtook {
		h.overtaken = time.Now()
	}
}

// A Request is one that may be executed several times, concurrently and after Do has returned.
type Request[T any] struct {
	Send    func(context.Context) (T, error)
	Refused func(error) bool // reports whether an error of Send is definitive
	Late    func()           // is called before each copy but the first
}

// A sent is one copy of a request.
type sent[T any] struct {
	at     time.Time
	cancel context.CancelFunc
	value  T
	err    error
}

// Do sends r until a copy succeeds, one is refused, or all have failed, as they do when ctx is done.
// doubt reports whether a copy other than the one whose result is returned may have an effect.
func Do[T any](ctx context.Context, h *Hedger, r Request[T]) (value T, doubt bool, err error) {
	ended, returned := make(chan *sent[T]), make(chan struct{})
	var running []*sent[T]
	defer func() {
		close(returned)
		for _, c := range running {
			c.cancel()
		}
	}()
	copies := 0
	refusals := 0
	ceiling := h.ceiling()
	send := func() {
		if len(running) == mostRunning {
			running[mostRunning-1].cancel()
			running = running[:mostRunning-1]
		}
		within, cancel := context.WithTimeout(ctx, lifetime)
		c := &sent[T]{at: time.Now(), cancel: cancel}
		running, copies = append(running, c), copies+1
		go func() {
			c.value, c.err = r.Send(within)
			select {
			case ended <- c:
			case <-returned:
			}
		}()
	}
	send()
	timer := time.NewTimer(h.delay(copies))
	defer timer.Stop()
	for len(running) > 0 {
		select {
		case <-timer.C:
			if refusals > 0 {
				return value, true, err
			}
			r.Late()
			send()
			timer.Reset(h.delay(copies))
		case c := <-ended:
			c.cancel()
			// An early copy often wins by chance, which would keep a busy cluster on alert for good.
			overtook := c != running[0] && time.Since(running[0].at) >= calmDelay
			running = slices.DeleteFunc(running, func(other *sent[T]) bool { return other == c })
			switch {
			case c.err == nil:
				h.answered(min(time.Since(c.at), ceiling), overtook)
				return c.value, copies > 1, nil // A full member refuses a write that it has stored.
			case r.Refused(c.err):
				err, refusals = c.err, refusals+1
				timer.Reset(refusalTime)
			case refusals == 0:
				err = c.err
			}
		}
	}
	return value, copies > max(refusals, 1), err
}
