package health

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// sizeTimeout is how long Read waits for the database.
const sizeTimeout = 50 * time.Millisecond

// localSizeTimeout replaces sizeTimeout for a database in this process. Such a database answers
// late only when the processors are busy, so Read waits longer instead of reporting a stale size.
const localSizeTimeout = 5 * time.Second

// A SizeGauge reads the size of a database for monitoring, without blocking on a database that is
// unreachable. It holds the last known size. At most one call to the database is in flight, however
// many goroutines read the SizeGauge.
type SizeGauge struct {
	Local bool // the database is in this process; set before the first Read

	mu           sync.Mutex
	begun, ended int           // number of calls to the database
	done         chan struct{} // closed when the latest call ends
	asked        time.Time     // when the latest call began
	took         time.Duration // duration of the last successful call
	unanswered   time.Time     // when the first unanswered call began; zero after an answer
	last         engine.Size
}

// Read calls size and returns the result, or the last known size if the database does not answer
// promptly. silent is how long the database has been unresponsive, or 0 if it is responding.
//
// The parameter least is how long a call to size must have been running before the database counts
// as unresponsive. If the previous call was slow too, the running call must also have lasted three
// times as long as the previous one.
func (g *SizeGauge) Read(size func(context.Context) (engine.Size, error), least time.Duration) (s engine.Size, silent time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refresh(size)
	since := g.unanswered
	if g.took > sizeTimeout {
		least = max(least, 3*g.took)
	}
	if g.begun > g.ended && since.IsZero() && time.Since(g.asked) >= max(sizeTimeout, least) {
		since = g.asked
	}
	if !since.IsZero() {
		silent = max(1, time.Since(since))
	}
	return g.last, silent
}

// refresh tries to update g.last with the result of a new call to the database. It waits at most
// sizeTimeout, or localSizeTimeout for a local database. It returns immediately if a call in flight
// has already taken that long. The caller must hold g.mu.
func (g *SizeGauge) refresh(size func(context.Context) (engine.Size, error)) {
	timeout := sizeTimeout
	if g.Local {
		timeout = localSizeTimeout
	}
	var late <-chan time.Time
	for want := g.begun + 1; g.ended < want; {
		if g.begun == g.ended {
			g.begin(size)
		} else if time.Since(g.asked) >= timeout {
			return
		}
		if late == nil {
			timer := time.NewTimer(timeout)
			defer timer.Stop()
			late = timer.C
		}
		done, over := g.done, false
		g.mu.Unlock()
		select {
		case <-done:
		case <-late:
			over = true
		}
		g.mu.Lock()
		if over {
			return
		}
	}
}

// begin calls the database in a new goroutine, with no timeout, and records the result when the
// call returns.
func (g *SizeGauge) begin(size func(context.Context) (engine.Size, error)) {
	g.begun++
	g.asked = time.Now()
	done := make(chan struct{})
	g.done = done
	go func() {
		defer close(done)
		s, err := size(context.Background())
		g.mu.Lock()
		defer g.mu.Unlock()
		g.ended++
		switch {
		case err == nil:
			g.last, g.took, g.unanswered = s, time.Since(g.asked), time.Time{}
		case errors.Is(err, engine.ErrClosed):
			g.last, g.unanswered = engine.Size{}, time.Time{}
		case errors.Is(err, engine.ErrUnavailable) && g.unanswered.IsZero():
			g.unanswered = g.asked
		}
	}()
}
