// Package gauge reads the size of a store for those that watch it. They do not wait for a store that is away.
package gauge

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// Patience is how long Read waits for the store.
const Patience = 50 * time.Millisecond

// localPatience is Patience for a store in this process. It is late because the processors are busy, not because it is away, and an old size would be wrong.
const localPatience = 5 * time.Second

// Gauge has the last known size of a store. One call at a time is on its way to the store, however many watch it.
type Gauge struct {
	Local bool // the store is in this process; set before the first Read

	mu           sync.Mutex
	begun, ended int           // calls of the store
	done         chan struct{} // closed when the call that was begun last ends
	asked        time.Time     // when it was begun
	took         time.Duration // the last call that succeeded
	away         time.Time     // when the first call was begun that the store has not answered; zero after an answer
	last         engine.Size
}

// Read returns the size of now, or the last known one if the store does not answer at once. silent is for how long it has not answered, 0 if it does:
// a store that takes less than least is slow and not silent, and so is one that was slow the time before and takes less than three times as long now.
func (g *Gauge) Read(size func(context.Context) (engine.Size, error), least time.Duration) (s engine.Size, silent time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refresh(size)
	since := g.away
	if g.took > Patience {
		least = max(least, 3*g.took)
	}
	if g.begun > g.ended && since.IsZero() && time.Since(g.asked) >= max(Patience, least) {
		since = g.asked
	}
	if !since.IsZero() {
		silent = max(1, time.Since(since))
	}
	return g.last, silent
}

// refresh waits for the answer to a call that was begun after refresh, but no longer than Patience. It returns at once where a call has waited for
// that time already. The caller holds mu.
func (g *Gauge) refresh(size func(context.Context) (engine.Size, error)) {
	patience := Patience
	if g.Local {
		patience = localPatience
	}
	var late <-chan time.Time
	for want := g.begun + 1; g.ended < want; {
		if g.begun == g.ended {
			g.begin(size)
		} else if time.Since(g.asked) >= patience {
			return
		}
		if late == nil {
			timer := time.NewTimer(patience)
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

// begin asks the store, which may take as long as it likes.
func (g *Gauge) begin(size func(context.Context) (engine.Size, error)) {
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
			g.last, g.took, g.away = s, time.Since(g.asked), time.Time{}
		case errors.Is(err, engine.ErrClosed):
			g.last, g.away = engine.Size{}, time.Time{}
		case errors.Is(err, engine.ErrUnavailable) && g.away.IsZero():
			g.away = g.asked
		}
	}()
}
