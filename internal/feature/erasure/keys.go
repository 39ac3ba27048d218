package erasure

import (
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// clearKeys removes the idempotency key from all records of each write whose actor was cleared,
// because keys usually contain the player's name.
func (r *redactor) clearKeys() {
	var last uint64 // the end of the latest such write
	for e := range r.all() {
		key := e.was.Key
		if e.Seq <= last || key == "" || e.now.Actor == e.was.Actor || !r.ofClearedActor(key, e.was.ActorOfKey()) {
			continue
		}
		first := e.Seq
		for r.continuesWrite(first) {
			first--
		}
		for last = e.Seq; r.continuesWrite(last + 1); {
			last++
		}
		for e := range r.span(first, last) {
			if e.now.Key == key {
				e.now.Key = ""
				r.first = min(r.first, e.Seq)
			}
		}
	}
}

// continuesWrite reports whether record seq has the same use of a key as the record before it.
func (r *redactor) continuesWrite(seq uint64) bool {
	before, env := r.original(seq-1), r.original(seq)
	return before != nil && env != nil && before.Key == env.Key && !isKeyedDelete(before)
}

// isKeyedDelete reports whether env ends a Store.Delete with a key, which the next write may reuse.
func isKeyedDelete(env *record.Envelope) bool {
	return env.Name == record.Deleted && env.KeySum == core.DeletionSum
}

// ofClearedActor reports whether a key with the given record.ActorSum belongs to an actor that was
// cleared. If the key was stored without an actor, its text decides.
func (r *redactor) ofClearedActor(key string, sum uint64) bool {
	return slices.ContainsFunc(r.actors, func(actor string) bool {
		return sum == record.ActorSum(key, actor) || (sum == 0 && carry.Mentions(key, actor))
	})
}

// redactKeys updates the keys that a snapshot remembers, and reports whether any has changed.
func (r *redactor) redactKeys(s *record.Snapshot) bool {
	var keys []record.Key
	for i, k := range s.Keys {
		life := core.LifeAfter(&k)
		var e *redactedRecord
		// Any other key stays as it is, so its record need not be read.
		if r.isRewritten(k.Seq) || r.isRewritten(k.Seq-1) || r.ofClearedActor(k.Name, k.Actor) {
			e = r.at(k.Seq)
		}
		if e != nil && core.EndsWrite(&e.was) {
			r.release(e)
			e = r.at(k.Seq - 1)
		}
		switch {
		case k.Name == "":
		case e != nil && e.was.Key == k.Name:
			if e.now.Key != k.Name || e.now.Actor != e.was.Actor {
				k.Actor = e.now.ActorOfKey()
				k.Player = e.now.PlayerOfKey()
			}
			k.Name = e.now.Key
			k.Sum = e.now.KeySum
		case r.ofClearedActor(k.Name, k.Actor):
			k.Name = ""
		}
		r.release(e)
		if k.Name != "" {
			keys = append(keys, k)
		} else if full := len(s.Keys) >= core.MaxKeys; full && i >= len(s.Keys)-core.MaxKeys {
			// Only a full list shows that the log may have older keys, so a blank takes the place.
			keys = append(keys, record.Key{Seq: k.Seq, Time: k.Time, Life: life})
		}
	}
	changed := !slices.Equal(keys, s.Keys)
	s.Keys = keys
	return changed
}

// mayDropKeys reports whether the redaction clears an actor, or may repeat one that has.
func (r *redactor) mayDropKeys() bool {
	return len(r.actors) > 0 || slices.ContainsFunc(r.Seqs, func(seq uint64) bool {
		was := &r.at(seq).was
		if was.Actor != "" {
			return false
		}
		// Redact does not change the reason of the library's own records.
		return was.Reason == reasonRedacted || was.Name[0] == '_'
	})
}
