package record

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// NoteKeys is the prefix of the notes that index the idempotency keys of long logs.
const NoteKeys = "keys/"

// ActorSum returns the hash by which an idempotency key remembers the actor of its write, or 0 if
// there is no key or no actor. Snapshots outlive records, so they do not store the actor's name.
func ActorSum(key, actor string) uint64 {
	if key == "" || actor == "" {
		return 0
	}
	var buf [128]byte
	sum := sha256.Sum256(append(appendString(buf[:0], key), actor...))
	return max(1, binary.BigEndian.Uint64(sum[:]))
}

// ActorOfKey returns the ActorSum of the write that the record belongs to. It is 0 if the record
// has no actor, as after a redaction.
func (e *Envelope) ActorOfKey() uint64 {
	if e.hasKeyActor() {
		return e.KeyActor
	}
	return ActorSum(e.Key, e.Actor)
}

// hasKeyActor reports whether KeyActor is stored. Removing a record's key or actor removes it too.
func (e *Envelope) hasKeyActor() bool { return e.KeyActor != 0 && e.Key != "" && e.Actor != "" }

// appendKeyActors adds the actors of a snapshot's keys to its fields, unless no key has one.
func appendKeyActors(list fieldList, keys []Key) fieldList {
	if !slices.ContainsFunc(keys, func(k Key) bool { return k.Actor != 0 }) {
		return list
	}
	value := make([]byte, 0, 8*len(keys))
	for i := range keys {
		value = binary.BigEndian.AppendUint64(value, keys[i].Actor)
	}
	return list.add(fieldKeyActors, value)
}

// parseKeyActors sets the actors of keys from the field that appendKeyActors wrote.
func parseKeyActors(keys []Key, value []byte) {
	if len(value) != 8*len(keys) {
		return
	}
	for i := range keys {
		keys[i].Actor = binary.BigEndian.Uint64(value[8*i:])
	}
}

// PlayerSum returns the hash that all keys of an actor share, or 0 for no actor. It is FNV-1a.
func PlayerSum(actor string) uint64 {
	if actor == "" {
		return 0
	}
	sum := uint64(14695981039346656037)
	for i := range len(actor) {
		sum = (sum ^ uint64(actor[i])) * 1099511628211
	}
	return sum
}

// PlayerOfKey returns the PlayerSum of the write that the record belongs to, or 0 if the record
// does not name that write's actor.
func (e *Envelope) PlayerOfKey() uint64 {
	if e.hasKeyActor() {
		return 0
	}
	return PlayerSum(e.Actor)
}

// appendKeyPlayers adds the players of a snapshot's keys to its fields, unless no key has one.
func appendKeyPlayers(list fieldList, keys []Key) fieldList {
	if !slices.ContainsFunc(keys, func(k Key) bool { return k.Player != 0 }) {
		return list
	}
	value := make([]byte, 0, 8*len(keys))
	for i := range keys {
		value = binary.BigEndian.AppendUint64(value, keys[i].Player)
	}
	return list.add(fieldKeyPlayers, value)
}

// parseKeyPlayers sets the players of keys from the field that appendKeyPlayers wrote.
func parseKeyPlayers(keys []Key, value []byte) {
	if len(value) != 8*len(keys) {
		return
	}
	for i := range keys {
		keys[i].Player = binary.BigEndian.Uint64(value[8*i:])
	}
}
