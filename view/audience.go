package view

import (
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/bridge"
)

// Unless the state is a replica, each viewer gets a private copy of it, so that a see function that
// modifies it cannot affect another viewer. Only a crowd that exceeds both of these limits shares
// one.
const (
	privateCopies = 8
	privateBytes  = 16 << 10 // total encoded size of the copies
)

// An audience computes the views of one state for the viewers who watch it.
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

// show returns what a viewer may see. It calls see once per viewer, however many of their loops
// ask; a panic is repeated in each of them.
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
		// The crowd waits until see has been checked on this very state.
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

// fromReplica returns a view that shares no memory with the replica. If the view cannot be copied,
// it keeps the replica instead: once NoReplica is set, no replica is modified again.
func (a *audience[S, V]) fromReplica(viewer string) V {
	v := a.view
	seen := v.see(a.first, viewer)
	detached, err := detach(seen)
	if err == nil {
		return detached
	}
	if !v.reader.NoReplica.Swap(true) {
		bridge.Of(v.games.DB()).Logger().Info("the result of the view's see function cannot be deep-copied, so the entire state is copied for each watched move (a write to a machine that has watchers), which is slower: return only plain data with exported fields",
			"kind", v.games.Kind(), "error", err)
	}
	return seen
}

// private calls see with a new copy of the state.
func (a *audience[S, V]) private(viewer string, check bool) (state *S, seen V, err error) {
	if state, err = a.view.decode(a.encoded); err == nil {
		seen = a.view.call(a.id, state, viewer, check)
	}
	return state, seen, err
}
