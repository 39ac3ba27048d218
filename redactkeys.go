package savepoint

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// clearKeys removes the idempotency key from all records of each write whose actor was cleared,
// because keys usually contain the player's name.
func (r *redactor) clearKeys() {
	for rest := r.records; len(rest) > 0; {
		key, n := rest[0].was.Key, 1
		for n < len(rest) && rest[n].was.Key == key {
			n++
		}
		write := rest[:n]
		rest = rest[n:]
		if key == "" || !slices.ContainsFunc(write, func(e redactedRecord) bool {
			return e.now.Actor != e.was.Actor && r.ofClearedActor(key, e.was.ActorOfKey())
		}) {
			continue
		}
		for i := range write {
			if e := &write[i]; e.now.Key == key {
				e.now.Key, r.first = "", min(r.first, e.Seq)
			}
		}
	}
}

// ofClearedActor reports whether a key with the given record.ActorSum belongs to an actor that was
// cleared. If the key was stored without an actor, its text decides.
func (r *redactor) ofClearedActor(key string, sum uint64) bool {
	return slices.ContainsFunc(r.actors, func(actor string) bool {
		return sum == record.ActorSum(key, actor) || sum == 0 && carry.Mentions(key, actor)
	})
}

// redactKeys updates the keys that a snapshot remembers, and reports whether any has changed.
func (r *redactor) redactKeys(s *record.Snapshot) bool {
	var keys []record.Key
	for _, k := range s.Keys {
		e := r.at(k.Seq)
		if e != nil && endsWrite(&e.was) {
			e = r.at(k.Seq - 1)
		}
		switch {
		case e != nil && e.was.Key == k.Name:
			if e.now.Key != k.Name || e.now.Actor != e.was.Actor {
				k.Actor, k.Player = e.now.ActorOfKey(), e.now.PlayerOfKey()
			}
			k.Name, k.Sum = e.now.Key, e.now.KeySum
		case r.ofClearedActor(k.Name, k.Actor):
			continue
		}
		if k.Name != "" {
			keys = append(keys, k)
		}
	}
	changed := !slices.Equal(keys, s.Keys)
	s.Keys = keys
	return changed
}
