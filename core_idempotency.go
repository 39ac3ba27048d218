package savepoint

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"sort"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// knownKey is an idempotency key that the machine remembers.
type knownKey struct {
	record.Key
	ack *Ack // of the write with the key; nil if the key was loaded

	unsorted bool // this key or an earlier one may have an Actor but no Player; see claimKeys
}

// draftKey is what a draft knows about the write's idempotency key.
type draftKey struct {
	sum     uint64 // hash of the write's content; 0 for a callback, deletionSum for a Delete
	earlier *Ack   // the Ack of an earlier write with the same key; or nil

	actor    string // of the call, which a repeat has too; its records may have others
	actorSum uint64 // see record.Key.Actor
	player   uint64 // see record.Key.Player

	final *record.Key // the key to remember, if a record follows that is not the caller's; see goBack
	ends  bool        // the draft imports such a record, whose write is already stored
}

// deletionSum is the value of draftKey.sum for a Delete, which has no content to hash. Files of
// format 1 stored 0 instead.
const deletionSum = 1

// findKey looks up the idempotency key name among the keys that the machine remembers. actor and
// sum are the actor and the content hash of the new write. If the key was used with the same sum,
// the write is a duplicate, and ack reports the result of the earlier write. If it was used with a
// different sum or by a different actor, the error is ErrKeyReused. found is true in both cases. An
// empty key is never found.
func (m *machine) findKey(name, actor string, sum uint64) (ack *Ack, found bool, err error) {
	if name == "" {
		return nil, false, nil
	}
	k := m.rememberedKey(name, sum)
	switch {
	case k == nil:
		if n := len(m.keys); n > 0 && m.keys[n-1].unsorted {
			claimKeys(m.keys, actor)
		}
		return nil, false, nil
	case k.ofOtherActor(actor):
		return nil, true, fmt.Errorf("%w: %.60q was already used by a different actor, for record %d of %s %q: all players of a game share its keys, so include the player in the key", ErrKeyReused, k.Name, k.Seq, m.kind.name, m.id)
	case k.Sum != sum:
		return nil, true, m.keyReused(k)
	case k.ack != nil && k.ack.op != opAcross: // A DB.Update has one Ack for all of its machines.
		return k.ack.repeat(), true, nil
	}
	h := publicHead(m.kind, m.id, k.Seq, &record.Head{Version: k.Version, Phase: k.Phase,
		Created: m.h.Created, Updated: k.Time})
	if k.Seq == m.seq {
		h = m.head()
	}
	h.Repeated = true
	if k.ack != nil {
		return k.ack.follow(h), true, nil
	}
	return resolvedAck(h), true, nil
}

// rememberedKey returns the key with the given name that applies to a new write with the content
// hash sum, or nil. name must not be empty.
func (m *machine) rememberedKey(name string, sum uint64) *knownKey {
	keys, end := m.keys, len(name)-1
	for i := len(keys) - 1; i >= 0; i-- { // Most keys differ in their last byte, which is cheap to compare.
		if k := &keys[i]; len(k.Name) == len(name) && k.Name[end] == name[end] && k.Name == name && k.counts(sum, m.h.Life) {
			return k
		}
	}
	return nil
}

// keyReused returns the error for a write that has the key k, but different content.
func (m *machine) keyReused(k *knownKey) error {
	return fmt.Errorf("%w: %.60q was already used for a different write, record %d of %s %q", ErrKeyReused, k.Name, k.Seq, m.kind.name, m.id)
}

// ofOtherActor reports whether k's write and a new write by actor both name an actor, and the
// actors differ.
func (k *knownKey) ofOtherActor(actor string) bool {
	return k.Actor != 0 && actor != "" && k.Actor != record.ActorSum(k.Name, actor)
}

// stamp adds the key's data to a record of the write. The key's actor is then taken from the record
// in the same way as by a later load.
func (k *draftKey) stamp(env *record.Envelope) {
	env.KeySum = k.sum
	if env.Actor != k.actor && k.actor != "" { // Machine.With or Store.In has changed it.
		env.KeyActor = record.ActorSum(env.Key, k.actor)
	}
	if k.actorSum == 0 && env.Actor != "" {
		k.actorSum, k.player = env.ActorOfKey(), record.PlayerSum(cmp.Or(k.actor, env.Actor))
	}
}

// counts reports whether the remembered key k still applies to a new write with the content hash
// sum. life is the number of times that the machine has been deleted. A deletion makes all earlier
// keys obsolete, except that a repeated Delete still matches the key of an earlier Delete.
func (k *knownKey) counts(sum, life uint64) bool {
	return k.Life == life || sum == deletionSum && k.Sum == deletionSum
}

// keySum hashes a write's event name and content, independently of the order in which maps were
// encoded. The hash is stored with the idempotency key. The result is never 0 or deletionSum: those
// values are reserved for a write with a callback, such as Update, and for a Delete.
func keySum(name string, payload []byte) (uint64, error) {
	doc, err := codec.Document(payload)
	if err != nil {
		return 0, fmt.Errorf("%w: decode event %q to hash it for the idempotency key: %w", ErrBadEvent, name, err)
	}
	h := sha256.New()
	codec.SumDocument(h, name)
	codec.SumDocument(h, doc)
	return max(deletionSum+1, binary.BigEndian.Uint64(h.Sum(nil))), nil
}

// newKey returns the draft's idempotency key as the machine will remember it. The key's Life is the
// number of times that the machine has been deleted; see knownKey.counts. For a Delete, that is the
// number before the write. For any other write it is the number after the write, which differs if
// an Update also deletes the machine.
func (d *draft) newKey(ack *Ack) knownKey {
	if d.key.final != nil {
		return knownKey{Key: *d.key.final, ack: ack}
	}
	life := d.h.Life
	if d.key.sum == deletionSum {
		life = d.m.h.Life
	}
	return knownKey{Key: record.Key{Name: d.opt.key, Sum: d.key.sum, Actor: d.key.actorSum, Player: d.key.player, Seq: d.seq,
		Version: d.h.Version, Phase: d.h.Phase, Time: d.h.Active(), Life: life}, ack: ack}
}

// A machine remembers its last maxKeys idempotency keys. Before those, it remembers the latest key
// of up to maxIdlePlayers actors who have not written since.
const (
	maxKeys        = 256
	maxIdlePlayers = 1024
)

// appendKey appends a key to those that a machine remembers, and drops the ones that it displaces.
// It modifies keys.
func appendKey(keys []knownKey, k knownKey) []knownKey {
	if n := len(keys); n > 0 {
		last := &keys[n-1]
		k.unsorted = last.unsorted
		if last.Sum == k.Sum && k.Name != "" && last.Name == k.Name {
			if last.Seq+1 == k.Seq && last.Actor != 0 { // the first actor that the write's records name
				k.Actor, k.Player = last.Actor, last.Player
			}
			keys = keys[:n-1] // each record of a write carries the write's key
		}
	}
	k.unsorted = k.unsorted || k.Actor != 0 && k.Player == 0
	if keys = append(keys, k); len(keys) > maxKeys {
		return trimKeys(keys)
	}
	return keys
}

// extendKey makes a repeat of the write that record seq ends (see endsWrite) return that seq, as
// the write did. The record itself has no key, or readers would count the move twice.
func extendKey(keys []knownKey, seq uint64) {
	if n := len(keys); n > 0 && keys[n-1].Seq+1 == seq {
		keys[n-1].Seq = seq
	}
}

// trimKeys drops the keys that the last one has displaced.
func trimKeys(keys []knownKey) []knownKey {
	older, latest := len(keys)-maxKeys, &keys[len(keys)-1]
	start := older // of the keys that stay
	for i := older - 1; i >= 0 && older-start < maxIdlePlayers; i-- {
		k := &keys[i]
		stays := k.Actor != 0 && (k.Player == 0 || k.Player != latest.Player) && (k.Life >= latest.Life || k.Sum == deletionSum)
		if i == older-1 && k.Player != 0 { // The others were compared when they were in this place.
			for j := older; stays && j < len(keys); j++ {
				stays = keys[j].Player != k.Player
			}
		}
		if !stays {
			continue
		}
		if start--; start != i {
			keys[start] = *k
		}
	}
	return slices.Delete(keys, 0, start)
}

// claimKeys sets Player in those of an actor's keys that lack it, as do the keys of an import or an
// earlier release. Until then, each of them counts as the latest key of a different player.
func claimKeys(keys []knownKey, actor string) {
	player := record.PlayerSum(actor)
	for i := len(keys) - 1; i >= 0 && actor != ""; i-- {
		switch k := &keys[i]; {
		case k.Player == player && k.ack != nil: // That write has claimed the rest.
			return
		case k.Player == 0 && k.Actor != 0 && k.Actor == record.ActorSum(k.Name, actor):
			k.Player = player
		}
	}
}

// keysAfter returns the keys that the machine remembers after the draft's write.
func (d *draft) keysAfter() []record.Key {
	keys := d.m.keys
	if d.opt.key != "" && d.seq > d.m.seq {
		keys = appendKey(slices.Clone(keys), d.newKey(nil))
	} else if d.key.ends {
		keys = slices.Clone(keys)
		extendKey(keys, d.seq)
	}
	out := make([]record.Key, len(keys))
	for i := range keys {
		out[i] = keys[i].Key
	}
	return out
}

// keyOfRecord returns the idempotency key in e, the envelope of record seq. life becomes the key's
// Life; see newKey.
func keyOfRecord(seq, life uint64, e *record.Envelope) knownKey {
	return knownKey{Key: record.Key{Name: e.Key, Sum: e.KeySum, Actor: e.ActorOfKey(), Player: e.PlayerOfKey(), Seq: seq, Version: e.Version, Phase: e.To, Time: e.Time, Life: life}}
}

// sizeOfKeys estimates the memory that a machine's keys use, in bytes. It assumes that the keys
// with an Ack come last, and that all names are as long as the last one.
func sizeOfKeys(keys []knownKey) int64 {
	if len(keys) == 0 {
		return 0
	}
	n := len(keys)
	loaded := sort.Search(n, func(i int) bool { return keys[i].ack != nil })
	return codec.Allocated(int64(cap(keys))*int64(reflect.TypeFor[knownKey]().Size())) +
		int64(n)*codec.Allocated(int64(len(keys[n-1].Name))) + int64(n-loaded)*ackBytes
}

// An idempotency key remembers a hash of its write's content. A repeat of that write has a
// different hash if a release has changed the event in between, or if an encoding method writes
// different bytes for equal values. The code below recognizes such repeats. It never guesses: a
// write that cannot be shown to be a repeat fails with ErrKeyReused, because it would otherwise be
// acknowledged and not stored.

// beginRecord is like begin for a write of one record. payload is an encoded event of type t, or an
// encoded state if t is nil.
func (d *draft) beginRecord(ctx context.Context, t *eventType, payload []byte) (done bool, err error) {
	if d.opt.key == "" {
		return d.begin(0)
	}
	c := keyedContent{upcaster{kind: d.m.kind, id: d.m.id}, t, payload}
	sum, err := keySum(c.name(), payload)
	if err != nil {
		return false, err
	}
	k := d.m.rememberedKey(d.opt.key, sum)
	if k == nil || k.Sum == sum || k.Sum <= deletionSum || k.ofOtherActor(d.opt.actor) {
		return d.begin(sum)
	}
	if c.repeatsHash(k) {
		return d.begin(k.Sum)
	}
	caveat := c.caveat(k)
	if caveat == "" {
		return d.begin(sum)
	}
	name, stored, err := d.storedContent(ctx, k, t == nil)
	switch {
	case err != nil:
		return false, err
	case c.rolledBack(k) && name == c.name() && c.narrowsTo(sum, k, stored):
		return d.begin(k.Sum)
	case c.rolledBack(k) || name == "":
		return true, fmt.Errorf("%w%s", d.m.keyReused(k), caveat)
	}
	if up, ok := c.upcast(k, name, stored); ok && c.equals(up) {
		return d.begin(k.Sum)
	}
	return d.begin(sum)
}

// keyedContent is the content of a write with an idempotency key.
type keyedContent struct {
	upcaster
	typ     *eventType // nil for a state
	payload []byte
}

// name returns the name of the write's record.
func (c *keyedContent) name() string {
	if c.typ == nil {
		return replacedName
	}
	return c.typ.name
}

func (c *keyedContent) goType() reflect.Type {
	if c.typ == nil {
		return c.kind.state
	}
	return c.typ.typ
}

// form returns the name and shape under which the content is stored.
func (c *keyedContent) form() kindnote.Shape {
	return kindnote.Shape{Event: c.name(), Text: kindnote.ShapeOf(c.goType())}
}

// forms returns the names and shapes under which a version of the kind has stored what is now the
// content's type. There are several if releases have changed the type but not the version.
func (c *keyedContent) forms(version uint64) (forms []kindnote.Shape) {
	path, err := c.hops(version)
	if err != nil {
		return nil
	}
	if version == c.kind.packed {
		forms = append(forms, c.form())
	}
	for _, s := range c.kind.fields.Stored {
		name := replacedName
		if s.Event == "" {
			s.Event = name
		} else {
			name = renamed(path, s.Event)
		}
		if name == c.name() && slices.Contains(s.Versions, version) {
			forms = append(forms, s)
		}
	}
	return forms
}

// isEarlier reports whether form differs from the content's own.
func (c *keyedContent) isEarlier(form kindnote.Shape) bool {
	now := c.form()
	return form.Event != now.Event || form.Text != now.Text
}

// repeatsHash reports whether the content has the hash of k when it is written as the release that
// stored k would have written it: under the old name, and without the fields that were added since.
// The values of those fields are ignored, because the new release may fill them in for any request.
// This needs no record, so it works after a compaction and under SnapshotOnly.
func (c *keyedContent) repeatsHash(k *knownKey) bool {
	forms := c.forms(k.Version)
	for _, form := range forms {
		old := c.matching(k, form, c.payload)
		if old == nil {
			continue
		}
		// A form with more fields has the same hash if they are omitted when empty. It is then
		// unknown which form k has, so the content must match in both.
		first := c.reencode(old)
		for _, other := range forms {
			if c.matching(k, other, first) != nil && c.matching(k, other, c.payload) == nil {
				return false
			}
		}
		// If a migration changes the old content, it determines the values of the added fields.
		up, ok := c.upcast(k, form.Event, old)
		return ok && (bytes.Equal(up, old) || c.equals(up))
	}
	return false
}

// matching converts b, an encoded value of the content's type, to the given form. It returns nil
// unless the result has the hash of k.
func (c *keyedContent) matching(k *knownKey, form kindnote.Shape, b []byte) []byte {
	b, err := codec.Narrow(b, c.form().Text, form.Text)
	if err != nil {
		return nil
	}
	if sum, err := keySum(form.Event, b); err != nil || sum != k.Sum {
		return nil
	}
	return b
}

// rolledBack reports whether k was stored by a newer major version, whose migrations are unknown.
func (c *keyedContent) rolledBack(k *knownKey) bool {
	return unpackVersion(k.Version).Major > c.kind.version.Major
}

// narrowsTo reports whether stored, the event that a newer version wrote with k, has the hash sum
// without the fields that the newer version added.
func (c *keyedContent) narrowsTo(sum uint64, k *knownKey, stored []byte) bool {
	return slices.ContainsFunc(c.kind.fields.Stored, func(s kindnote.Shape) bool {
		if s.Event != c.name() || !slices.Contains(s.Versions, k.Version) {
			return false
		}
		b, err := codec.Narrow(stored, s.Text, c.form().Text)
		if err != nil {
			return false
		}
		got, err := keySum(s.Event, b)
		return err == nil && got == sum
	})
}

// caveat explains why the content may be the same as that of k although the hashes differ, as text
// to append to an error. It returns "" if the hashes prove that the contents differ.
func (c *keyedContent) caveat(k *knownKey) string {
	if c.rolledBack(k) {
		return fmt.Sprintf(" (or for the same write in version %s, which was rolled back and cannot be compared: check the machine's state)", unpackVersion(k.Version))
	}
	if k.Version != c.kind.packed || slices.ContainsFunc(c.forms(k.Version), c.isEarlier) {
		return " (or for the same write in another release, whose record is no longer stored for comparison: check the machine's state)"
	}
	auditor := c.kind.audit.state
	if c.typ != nil {
		auditor = c.typ.audit.auditor
	}
	if auditor.Scope()&codec.Methods != 0 {
		return caveatFor(auditor)
	}
	return ""
}

// upcast converts the payload of the write with key k to the kind's version. ok is false unless
// the result has the content's type.
func (c *keyedContent) upcast(k *knownKey, name string, payload []byte) (up []byte, ok bool) {
	var err error
	if name == replacedName {
		up, err = c.state(k.Seq, k.Version, payload)
	} else {
		name, up, err = c.event(k.Seq, k.Version, name, payload)
	}
	return up, err == nil && name == c.name()
}

// equals reports whether b decodes to the same value as the content.
func (c *keyedContent) equals(b []byte) bool { return sameDecoded(b, c.payload, c.decode) }

func (c *keyedContent) decode(b []byte) (any, error) {
	if c.typ != nil {
		return c.typ.decode(b)
	}
	st, err := c.kind.decode(b)
	if err != nil {
		return nil, err
	}
	return c.kind.value(st), nil
}

// reencode returns b as the content's type encodes it, or nil if b does not fit the type.
func (c *keyedContent) reencode(b []byte) []byte {
	v, err := c.decode(b)
	if err == nil {
		b, err = codec.Marshal(v)
	}
	if err != nil {
		return nil
	}
	return b
}

// storedContent returns the name and payload of the record that was written with key. The name is
// empty if the record is no longer stored. If the caller is looking for a state, the machine's
// latest state can stand in for the record.
func (d *draft) storedContent(ctx context.Context, key *knownKey, state bool) (name string, payload []byte, err error) {
	m, k, seq := d.m, d.m.kind, key.Seq
	if !k.strategy.keepsEvents() {
		if state && key.Version == k.packed && m.seq == seq && m.encoded.current(seq) {
			return replacedName, m.encoded.state, nil
		}
		return "", nil, nil
	}
	if err := m.awaitQueued(ctx); err != nil {
		return "", nil, err
	}
	_, err = d.db.logOf(k, m.id).Walk(ctx, machinelog.Records(max(seq, 2)-2, seq), func(e *machinelog.Entry) error {
		if e.Record == nil {
			name = ""
		} else if e.Record.Key == key.Name { // The last record has no key if it is a rollback's.
			name, payload = e.Record.Name, slices.Clone(e.Record.Payload)
		}
		return nil
	})
	return name, payload, wrapEngineError(k, m.id, err)
}
