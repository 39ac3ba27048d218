package view

import (
	"context"
	"fmt"
	"iter"
	"sync"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/changes"
)

// Watch yields what a viewer may see of a machine now, and again after each write or redaction. A
// slow loop skips states, but never the latest. The state is read once for all who watch the same
// machine, and see is called once per viewer.
//
// Watch also yields after a move that did not change the viewer's Value. To keep such moves secret
// use [View.Serve], or send only the encoded Value, and only if it differs from the previous one.
//
// Only durable states are yielded. Under SnapshotOnly, watching a machine therefore stores the
// writes of Go and GoUpdate without waiting for the snapshot interval, as Load does. With
// Options.Shared, such writes by another process appear once that process has stored them.
//
// The last value is an error: one of [savepoint.Store.Load], such as ErrNotFound for a machine that
// does not exist yet or was deleted or purged; the cause of ctx; ErrClosed; ErrStopped when writing
// has stopped; or, inside a callback, ErrNested in place of the second value. A new Watch starts
// from the current state. If a machine is purged and immediately created again, the new one may
// follow without an error in between.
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
			if now := (revision{r.head.Pos, r.digest}); last == nil || !now.same(*last) {
				value, err := r.audience.show(viewer)
				if !yield(savepoint.State[V]{Head: r.head, Value: value}, err) || err != nil {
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

// same reports whether two revisions are equal. The position is 0 if the read itself had to store
// the state, and is ignored then.
func (r revision) same(other revision) bool {
	return r.digest == other.digest && (r.pos == other.pos || r.pos == 0 || other.pos == 0)
}

// table is a machine that somebody watches. Whoever needs a newer state than the newest one reads it, for all who wait then: there is no goroutine besides those of the watchers.
type table[S, V any] struct {
	view     *View[S, V]
	id       string
	watchers int // counted under View.mu

	mu     sync.Mutex
	newest *read[S, V] // may be under way; nil before the first one
	sub    changes.Subscription
}

// A read is one read of the state, shared by the watchers of a machine.
type read[S, V any] struct {
	number int
	sub    changes.Subscription // from before the read
	done   chan struct{}        // closed at the end of the read, which sets the fields below

	void     bool // the watcher that was reading has left
	head     savepoint.Head
	digest   [16]byte
	audience *audience[S, V]
	err      error
}

func (v *View[S, V]) enter(id string) *table[S, V] {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.watched[id]
	if t == nil {
		t = &table[S, V]{view: v, id: id}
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
		t.sub = changes.Subscribe(t.view.games.DB(), t.view.games.Kind(), t.id)
	}
	t.newest = &read[S, V]{number: begun + 1, done: make(chan struct{}), void: true, sub: t.sub}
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

// read performs r. If ctx interrupts it, r is void and another watcher reads again.
func (t *table[S, V]) read(ctx context.Context, r *read[S, V]) {
	defer close(r.done)
	latest, err := changes.Read(ctx, t.view.games.DB(), t.view.games.Kind(), t.id)
	if r.err, r.void = err, err != nil && ctx.Err() != nil; err != nil {
		return
	}
	st := latest.State.(*savepoint.State[S])
	r.head, r.digest = st.Head, latest.Digest
	r.audience = &audience[S, V]{view: t.view, id: t.id, first: &st.Value, encoded: latest.Encoded, shown: map[string]func() (V, error){}}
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
	return fmt.Errorf("savepoint: watch %s %.60q: %w", t.view.games.Kind(), t.id, context.Cause(ctx))
}
