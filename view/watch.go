package view

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/changes"
)

// Watch returns what a viewer may see of a machine now, and again after it has changed, also by a redaction, until the loop ends. A slow loop misses states in between, and never the latest.
// It works under every strategy, and costs little for each who watches the same machine: its state is read once for all of them.
//
// The last value is an error: those of [savepoint.Store.Load], as for a machine that does not exist yet or was deleted or purged; the cause of ctx; ErrClosed; ErrStopped when nothing
// can be written any more; in a callback ErrNested in place of the second value. Who watches again after an error gets what is there then. If a machine is purged and made
// again at once, the new one may come without an error in between.
func (v *View[S, V]) Watch(ctx context.Context, id, viewer string) iter.Seq2[savepoint.State[V], error] {
	return func(yield func(savepoint.State[V], error) bool) {
		if nested := changes.MayWait(v.games.DB()); nested != nil { // others could wait for what the callback has locked
			if st, err := v.Load(ctx, id, viewer); yield(st, err) && err == nil {
				yield(savepoint.State[V]{}, nested)
			}
			return
		}
		t := v.enter(id)
		defer v.leave(id, t)
		var last *revision
		for seen := t.reads(); ; {
			r, err := t.after(ctx, seen)
			if err == nil {
				err = r.err
			}
			if err != nil {
				yield(savepoint.State[V]{}, err)
				return
			}
			seen = r.number
			if now := (revision{r.state.Pos, r.digest}); last == nil || now != *last {
				if !yield(savepoint.State[V]{Head: r.state.Head, Value: r.show(v.see, viewer)}, nil) {
					return
				}
				last = &now
			}
			if err := t.await(ctx, r); err != nil {
				yield(savepoint.State[V]{}, err)
				return
			}
		}
	}
}

// A revision identifies a state that was shown. Each new record and each redaction changes the
// digest. The position tells a purged machine from a new one with the same records.
type revision struct {
	pos    uint64
	digest [16]byte
}

// table is a machine that somebody watches. Whoever needs a newer state than the newest one reads it, for all who wait then: there is no goroutine besides those of the watchers.
type table[S, V any] struct {
	games    *savepoint.Store[S]
	id       string
	watchers int // counted under View.mu

	mu     sync.Mutex
	newest *read[S, V] // may be under way; nil before the first one
	sub    changes.Subscription
}

// read is one read of the state, and what was made of it.
type read[S, V any] struct {
	number int
	done   chan struct{} // closed at the end of the read, which sets the fields below
	void   bool          // whoever has read did not wait for the end
	state  savepoint.State[S]
	digest [16]byte // of the records that lead to state
	err    error
	sub    changes.Subscription // from before the read

	mu    sync.Mutex
	shown map[string]func() V // by viewer
}

func (v *View[S, V]) enter(id string) *table[S, V] {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.watched[id]
	if t == nil {
		t = &table[S, V]{games: v.games, id: id}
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
	if t.sub.Stop != nil {
		t.sub.Stop()
	}
}

// reads returns the number of the newest read.
func (t *table[S, V]) reads() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.newest == nil {
		return 0
	}
	return t.newest.number
}

// after returns a read that has begun after the one with a number. The error is that of ctx.
func (t *table[S, V]) after(ctx context.Context, number int) (*read[S, V], error) {
	for {
		r, mine := t.next(number)
		if mine {
			t.read(ctx, r)
		}
		select {
		case <-r.done:
		case <-ctx.Done():
			return nil, t.ended(ctx)
		}
		if r.number > number && !r.void {
			return r, nil
		}
		if ctx.Err() != nil {
			return nil, t.ended(ctx)
		}
	}
}

// next returns the newest read if it is under way, or has begun after the one with a number and still has the newest state. Else it returns a new one, which is the caller's to do.
func (t *table[S, V]) next(number int) (r *read[S, V], mine bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	begun := 0
	if r := t.newest; r != nil {
		if !closed(r.done) || r.number > number && r.err == nil && !r.void && !closed(r.sub.Changed) {
			return r, false
		}
		begun = r.number
	}
	if t.sub.Changed == nil || closed(t.sub.Changed) {
		if t.sub.Stop != nil {
			t.sub.Stop()
		}
		t.sub = changes.Subscribe(t.games.DB(), t.games.Kind(), t.id)
	}
	t.newest = &read[S, V]{number: begun + 1, done: make(chan struct{}), void: true, sub: t.sub, shown: map[string]func() V{}}
	return t.newest, true
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// read does a read. It is void, and another watcher does it again, if ctx has ended it.
func (t *table[S, V]) read(ctx context.Context, r *read[S, V]) {
	defer close(r.done)
	var state any
	if state, r.digest, r.err = changes.Read(ctx, t.games.DB(), t.games.Kind(), t.id); r.err == nil {
		r.state = *state.(*savepoint.State[S])
	}
	r.void = r.err != nil && ctx.Err() != nil
}

// await waits until there may be a newer state than that of r.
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
	return fmt.Errorf("savepoint: watch %s %.60q: %w", t.games.Kind(), t.id, context.Cause(ctx))
}

// show returns what a viewer may see. see runs once for each viewer, however often he watches; if it panics, it does so for each of them.
func (r *read[S, V]) show(see func(*S, string) V, viewer string) V {
	r.mu.Lock()
	show := r.shown[viewer]
	if show == nil {
		show = sync.OnceValue(func() V { return see(&r.state.Value, viewer) })
		r.shown[viewer] = show
	}
	r.mu.Unlock()
	return show()
}
