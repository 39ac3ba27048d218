package projection

import (
	"context"
	"sync"
	"time"
)

// hurryWait is the longest that Hurry waits for the projections to read.
const hurryWait = 250 * time.Millisecond

// A pause is the time for which a projection lets records gather instead of reading them.
type pause struct {
	end  context.CancelFunc
	read chan struct{} // closed once the projection has read the feed again, or has given up
}

// Gather is [Source.Gather].
func (l *Leader) Gather(ctx context.Context, d time.Duration) (read func()) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	p := &pause{end: cancel, read: make(chan struct{})}
	l.pause.Store(p)
	hurried := l.hurried.Swap(false) // after Store, so that no call of Hurry is missed
	// During a rollback, Close waits for each of the last records.
	if !hurried && !l.registry.env.RollingBack() {
		<-ctx.Done()
	}
	return sync.OnceFunc(func() {
		l.pause.Store(nil)
		close(p.read)
	})
}

// Hurry makes the projections of this process that are letting records gather read them, and waits
// until they have. The others skip their next pause. Call it before removing records. It does not
// wait for a handler, so a handler may call it.
func (r *Registry) Hurry(ctx context.Context) {
	var paused []*pause
	for key := range r.leaders.Range {
		l := key.(*Leader)
		l.hurried.Store(true)
		if p := l.pause.Load(); p != nil {
			p.end()
			paused = append(paused, p)
		}
	}
	if len(paused) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, hurryWait)
	defer cancel()
	for _, p := range paused {
		select {
		case <-p.read:
		case <-ctx.Done():
		}
	}
}
