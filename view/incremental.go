package view

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
)

// NewIncremental is like [New], but can show a player the secrets of others if see modifies the
// state. By calling it, you declare that see only reads the state, and keeps no reference to it.
// If see sorted the seats in place, for example, the next card would be dealt to the wrong seat of
// that viewer's copy.
//
// In return, a watched move does not copy the state. Each Watch loop or stream keeps a private copy
// and applies new events to it, so Apply runs once more for each watcher. Use NewIncremental, together
// with Kind.Normalized, where frequent events each change a small part of a large state. If Apply
// simulates a tick of an entire world, New is faster.
//
// Test the declaration by using the View inside savepointtest.Exercise, which checks every call of
// see. Elsewhere only a sample is checked, so a modification may go unnoticed for many moves. Once
// a modification is found, it is reported as described at New, and the View behaves like one from
// New.
//
// Watch yields a deep copy of the result of see. If a result cannot be copied, the View logs a
// warning and likewise reverts to the behavior of New. That happens if the result contains a cycle,
// a func, a channel, or a reference in an unexported field or map key; a time.Time is allowed.
//
// NewIncremental saves nothing without Kind.Unrecorded, or under SnapshotOnly, because the state is
// then copied for every move. Otherwise the state is still copied after each snapshot, and after
// the machine has left the cache. It is also copied once the kind is found to have a false
// Kind.Normalized.
func NewIncremental[S, V any](games *savepoint.Store[S], see func(state *S, viewer string) V) *View[S, V] {
	v := New(games, see)
	v.incremental.Store(true)
	return v
}

// keepsReplicas reports whether a watcher may use a state again after see has had it.
func (v *View[S, V]) keepsReplicas() bool { return v.incremental.Load() && !v.reader.Caught.Load() }

// showLatest returns what a viewer may see of the state in r, and updates or clears mine, the
// watcher's replica. If ok is false and err is nil, the watcher needs a read that includes a copy.
func (v *View[S, V]) showLatest(id, viewer string, mine *exchange.Replica, r *read[S, V]) (seen V, ok bool, err error) {
	latest := &r.latest
	if mine.State != nil && v.keepsReplicas() && latest.Advance != nil && latest.Advance(mine) {
		// If see is caught now, it may have modified the replica in earlier calls too.
		if seen := v.showReplica(id, viewer, mine); !v.reader.Caught.Load() {
			return seen, true, nil
		}
	}
	*mine = (exchange.Replica{})
	if latest.Copy == nil {
		return seen, false, nil
	}
	if *mine, err = latest.Copy(r.watchers); err != nil || mine.State == nil {
		return seen, false, err
	}
	return v.showReplica(id, viewer, mine), true, nil
}

// showReplica calls see. It then either copies the result or clears the replica, so that the two
// share no memory.
func (v *View[S, V]) showReplica(id, viewer string, mine *exchange.Replica) V {
	seen := v.call(id, &mine.State.(*savepoint.State[S]).Value, viewer)
	if v.keepsReplicas() {
		detached := seen
		err := detach(reflect.ValueOf(&detached).Elem(), maxDepth)
		if err == nil {
			return detached
		}
		if v.incremental.Swap(false) {
			bridge.Of(v.games.DB()).Logger().Warn(
				"cannot copy a view, so view.NewIncremental has no effect: return plain data from the see function",
				"kind", v.games.Kind(), "id", id, "type", fmt.Sprintf("%T", seen), "error", err)
		}
	}
	*mine = exchange.Replica{}
	return seen
}
