package view

import (
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bridge"
)

// These constants limit the copies of one state. Each viewer normally gets a private copy, so that
// the see function (the argument of [New]) cannot affect another viewer by modifying the state.
// Once the copies would exceed both limits, the remaining viewers share one copy. The limits do not
// apply if the state is a replica (see audience), which all viewers share.
const (
	privateCopies = 8
	privateBytes  = 16 << 10 // total encoded size of the copies
)

// An audience computes the views of one state for the viewers who watch it.
//
// The state may be a replica: a single copy that all viewers share, and that is updated in place
// after each move, so that a large state need not be copied every time.
type audience[S, V any] struct {
	view    *View[S, V]
	id      string
	first   *S   // the copy for the first viewer
	replica bool // first is for all viewers, and changes after the next move
	encoded []byte
	viewers atomic.Int64

	share  sync.Once
	shared *S // a copy that see was shown to leave intact; nil if it panicked

	mu    sync.Mutex
	shown map[string]func() (V, error) // by viewer
}

// show returns what a viewer may see of the state. It calls see only once per viewer, even if that
// viewer has several Watch loops. If see panics, each of those loops panics.
func (a *audience[S, V]) show(viewer string) (V, error) {
	a.mu.Lock()
	show := a.shown[viewer]
	if show == nil {
		show = sync.OnceValues(func() (V, error) { return a.compute(viewer) })
		a.shown[viewer] = show
	}
	a.mu.Unlock()
	return show()
}

func (a *audience[S, V]) compute(viewer string) (seen V, err error) {
	if a.replica {
		return a.fromReplica(viewer), nil
	}
	v, n, check := a.view, a.viewers.Add(1), bridge.CheckDue(&a.view.reader)
	if n == 1 {
		return v.call(a.id, a.first, viewer, check), nil
	}
	if !check && n > privateCopies && n*int64(len(a.encoded)) > privateBytes {
		// The remaining viewers share one copy. They first wait for a check that see does not
		// modify this particular state.
		checked := false
		a.share.Do(func() {
			checked = true
			a.shared, seen, err = a.private(viewer, true)
		})
		if checked {
			return seen, err
		}
		if a.shared != nil && !v.reader.Caught.Load() {
			return v.see(a.shared, viewer), nil
		}
	}
	_, seen, err = a.private(viewer, check)
	return seen, err
}

// fromReplica calls see on the replica, the shared state that the next move will modify, and
// returns a deep copy of the result. If the result cannot be copied, fromReplica returns it as it
// is and sets NoReplica. That is safe, because no replica is modified once NoReplica is set.
func (a *audience[S, V]) fromReplica(viewer string) V {
	v := a.view
	seen := v.see(a.first, viewer)
	detached, err := detach(seen)
	if err == nil {
		return detached
	}
	if !v.reader.NoReplica.Swap(true) {
		bridge.Of(v.games.DB()).Logger().Info("the function passed to view.New returned a value that cannot be deep-copied, so each watched move (a write to a machine that has watchers) now copies the entire state, which is slower: make the function return only plain data with exported fields",
			"kind", v.games.Kind(), "error", err)
	}
	return seen
}

// private calls see with a new copy of the state, and returns both the copy and the view. If check
// is set, it also detects whether see modifies the copy.
func (a *audience[S, V]) private(viewer string, check bool) (state *S, seen V, err error) {
	if state, err = a.view.decode(a.encoded); err == nil {
		seen = a.view.call(a.id, state, viewer, check)
	}
	return state, seen, err
}
