package view

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// seeWait limits how long table.read waits for running calls of see. Those calls may be using the
// replica, the shared copy of the state that table.read updates in place. After seeWait, table.read
// leaves that replica to them and makes a new one, so that one slow viewer does not hold up the
// others.
const seeWait = 100 * time.Millisecond

// A table coordinates the watchers of one machine, which are its running Watch loops. The first
// watcher that needs a newer state reads it on behalf of all that are waiting, so the table needs
// no goroutine of its own.
type table[S, V any] struct {
	view     *View[S, V]
	id       string
	watchers int // guarded by View.mu

	// Only the watcher who performs the latest read uses these.
	source bridge.Source
	lent   *read[S, V] // the read whose viewers have the source's replica, or nil

	mu     sync.Mutex
	latest *read[S, V] // may be in progress; nil before the first one
	sub    bridge.Subscription
}

// A read is one attempt to read a machine's latest state. All watchers of the machine share its
// result.
type read[S, V any] struct {
	number int
	sub    bridge.Subscription // from before the read

	// These are guarded by table.mu.
	pins     int           // watchers who may still call see with this state
	unpinned chan struct{} // if not nil, closed when pins reaches 0

	done     chan struct{} // closed at the end of the read, which sets the fields below
	void     bool          // the watcher that was reading has left
	head     savepoint.Head
	version  bridge.Version
	audience *audience[S, V]
	err      error
}

func (v *View[S, V]) enter(id string) *table[S, V] {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.watched[id]
	if t == nil {
		t = &table[S, V]{view: v, id: id, source: bridge.Of(v.games.DB()).OpenSource(v.games.Kind(), id, &v.reader)}
		v.watched[id] = t
	}
	t.watchers++
	return t
}

func (v *View[S, V]) leave(id string, t *table[S, V]) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if t.watchers--; t.watchers > 0 {
		return
	}
	delete(v.watched, id)
	t.source.Close()
	if t.sub.Stop != nil {
		t.sub.Stop()
	}
}

// reads returns how many reads of the state have begun, which is also the number of the latest
// read.
func (t *table[S, V]) reads() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest == nil {
		return 0
	}
	return t.latest.number
}

// after returns a successful read of the state that began later than the read with the given
// number. It performs the read itself if no other watcher does. The result is pinned, which marks
// its state as in use; the caller must release it with show or unpin.
func (t *table[S, V]) after(ctx context.Context, number int) (*read[S, V], error) {
	for {
		r, mine := t.next(number)
		if mine {
			t.read(ctx, r)
		}
		if !closed(r.done) { // That is much cheaper than the select.
			select {
			case <-r.done:
			case <-ctx.Done():
				t.unpin(r)
				return nil, t.ended(ctx)
			}
		}
		usable := r.number > number && !r.void
		if usable && r.err == nil {
			return r, nil
		}
		t.unpin(r)
		if usable {
			return nil, r.err
		}
		if ctx.Err() != nil {
			return nil, t.ended(ctx)
		}
	}
}

// next returns the read that the caller should use, and pins it to mark it as in use. That is the
// latest read if it is still in progress, or if it began after the read with the given number and
// is still up to date. Otherwise next creates a new read and sets mine, and the caller must perform
// that read.
func (t *table[S, V]) next(number int) (r *read[S, V], mine bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	begun := 0
	if r := t.latest; r != nil {
		if !closed(r.done) || r.number > number && r.err == nil && !r.void && !closed(r.sub.Changed) {
			r.pins++
			return r, false
		}
		begun = r.number
	}
	if t.sub.Changed == nil || closed(t.sub.Changed) {
		if t.sub.Stop != nil {
			t.sub.Stop()
		}
		t.sub = bridge.Of(t.view.games.DB()).Subscribe(t.view.games.Kind(), t.id)
	}
	t.latest = &read[S, V]{number: begun + 1, done: make(chan struct{}), void: true, sub: t.sub, pins: 1}
	return t.latest, true
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// read reads the machine's latest state into r. If ctx interrupts it, read sets r.void, so that
// another watcher reads again.
func (t *table[S, V]) read(ctx context.Context, r *read[S, V]) {
	defer close(r.done)
	if t.lent != nil && !t.awaitUnpinned(ctx, t.lent) {
		t.source.Abandon()
	}
	t.lent = nil
	latest, err := t.source.Read(ctx)
	if r.err, r.void = err, err != nil && ctx.Err() != nil; err != nil {
		return
	}
	st := latest.State.(*savepoint.State[S])
	r.head, r.version = st.Head, latest.Version
	r.audience = &audience[S, V]{view: t.view, id: t.id, first: &st.Value, replica: latest.Replica, encoded: latest.Encoded,
		shown: map[string]func() (V, error){}}
	if latest.Replica {
		t.lent = r
	}
}

// show returns what a viewer may see of the state in r. It then releases the caller's pin on r,
// which after has taken.
func (t *table[S, V]) show(r *read[S, V], viewer string) (V, error) {
	defer t.unpin(r)
	return r.audience.show(viewer)
}

func (t *table[S, V]) unpin(r *read[S, V]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.pins--; r.pins == 0 && r.unpinned != nil {
		close(r.unpinned)
	}
}

// awaitUnpinned waits up to seeWait until no watcher uses the state in r anymore, and reports
// whether that happened. r must not be the latest read, so that no further watcher can start to use
// it.
func (t *table[S, V]) awaitUnpinned(ctx context.Context, r *read[S, V]) bool {
	t.mu.Lock()
	if r.pins == 0 {
		t.mu.Unlock()
		return true
	}
	r.unpinned = make(chan struct{})
	t.mu.Unlock()
	select {
	case <-r.unpinned:
		return true
	case <-time.After(seeWait):
	case <-ctx.Done():
	}
	return false
}

// await waits until the machine's state may have changed since the read r.
func (t *table[S, V]) await(ctx context.Context, r *read[S, V]) error {
	if r.sub.Ended != nil {
		return r.sub.Ended
	}
	select {
	case <-r.sub.Changed:
		return nil
	case <-ctx.Done():
		return t.ended(ctx)
	case <-r.sub.Closed:
		return savepoint.ErrClosed
	}
}

func (t *table[S, V]) ended(ctx context.Context) error {
	return fmt.Errorf("savepoint: watch %s %.60q: %w", t.view.games.Kind(), t.id, context.Cause(ctx))
}
