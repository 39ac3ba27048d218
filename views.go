package savepoint

import (
	"cmp"
	"fmt"
	"math/rand/v2"

	"github.com/liap-tui/savepoint/internal/bridge"
)

// This file supports package view. See [bridge.Views].

// seeCheckDue implements [bridge.CheckDue].
func seeCheckDue(r *bridge.Reader) bool {
	return r.Calls.Load() < comparedFirst && r.Calls.Add(1) <= comparedFirst ||
		r.Caught.Load() || rand.Uint32N(comparedSee) == 0
}

// subscribeView subscribes a view to a machine.
func (db *DB) subscribeView(k *kind, id string) bridge.Subscription {
	key := k.keyOf(id)
	k.viewed.Add(1)
	sub := db.notifier.subscribe(key)
	s := bridge.Subscription{Changed: sub.signal, Closed: db.background.Done(), Stop: func() {
		db.notifier.unsubscribe(key, sub)
		k.viewed.Add(-1)
	}}
	if stopped := db.committer.stopped.Load(); stopped != nil {
		s.Ended = outwardf("watch %s %.60q: %w: %w", k.name, id, ErrStopped, *stopped)
	}
	return s
}

// wakeViews wakes the views that watch a locked machine. It is called after a write that stays in
// memory under SnapshotOnly, because the committer does not see such a write. When a view then
// reads the machine, the write is stored, as it is by Load.
func (db *DB) wakeViews(m *machine) {
	if m.kind.viewed.Load() > 0 {
		db.notifier.wake(m.key)
	}
}

// checkSee runs call, which passes state to the see function of a view. If see has modified the
// state, checkSee logs and counts that. It does nothing more, because state is only a copy: there
// is nothing to undo, and no reason to check the kind's other functions for modifications more
// often.
func (db *DB) checkSee(k *kind, id string, see *bridge.Reader, state any, call func()) {
	before, err := k.encode(state)
	call()
	if err != nil {
		return
	}
	after, err := k.encode(state)
	if err == nil && !changed(k, before, after) {
		return
	}
	see.Caught.Store(true)
	by, field := "the see function of a view"+inSource(see.Func), changedField(k, before, after)
	if db.metrics.mutations.add(k, id, by, field) {
		db.log.Error(fmt.Sprintf("%s changes %s of a %s, so one viewer may be shown the data of another: copy slices and maps before you modify them",
			by, cmp.Or(field, "the state"), k.name), "kind", k.name, "id", id)
	}
}
