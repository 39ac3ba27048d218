package savepoint

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// encode encodes a state that is already normalized.
func (k *kind) encode(value any) (b []byte, err error) {
	defer guard("the encoding of the state", &err)
	return codec.Marshal(value)
}

// encodeOrNil returns the encoded state, or nil if encoding fails. Such a state is not compared.
func encodeOrNil(k *kind, st any) []byte {
	b, err := k.encode(k.value(st))
	if err != nil {
		return nil
	}
	return b
}

// encodeGiven encodes a state that the application built directly rather than through events. It
// does not modify the state.
func (k *kind) encodeGiven(value any) (_ []byte, err error) {
	defer guard("a method of the state", &err)
	if k.settler != nil {
		if err := k.settler.Check(value); err != nil {
			return nil, fmt.Errorf("the state cannot be stored as it is: %w", err)
		}
	}
	return k.encode(value)
}

// appendState appends an encoded value to dst.
func appendState(dst []byte, value any) (b []byte, err error) {
	defer guard("the encoding of the state", &err)
	return codec.Append(dst, value)
}

// decode decodes a state into a new *State[S].
func (k *kind) decode(b []byte) (st any, err error) {
	defer guard("the decoding of the state", &err)
	st = k.fresh()
	d := codec.Decoder{Drop: k.fields.Drop}
	if err := d.Unmarshal(b, k.value(st)); err != nil {
		return nil, fmt.Errorf("decode state: %w", err)
	}
	return st, nil
}

// clone returns a deep copy of a *State[S] without its head, or nil if that takes a round trip.
func (k *kind) clone(st any) any {
	if k.cloner != nil {
		if to := k.fresh(); k.cloner.Copy(k.value(to), k.value(st)) {
			return to
		}
	}
	return nil
}

// customCoding reports whether t has methods that encode or decode it. The arguments of
// MethodByName must be constants. With a variable name, the linker could not tell which methods are
// used, and would keep every exported method in the program.
func customCoding(t reflect.Type) bool {
	p, found := reflect.PointerTo(t), func(_ reflect.Method, ok bool) bool { return ok }
	return found(p.MethodByName("MarshalMsg")) || found(p.MethodByName("UnmarshalMsg")) ||
		found(p.MethodByName("EncodeMsgpack")) || found(p.MethodByName("DecodeMsgpack")) ||
		found(p.MethodByName("MarshalMsgpack")) || found(p.MethodByName("UnmarshalMsgpack")) ||
		found(p.MethodByName("MarshalBinary")) || found(p.MethodByName("UnmarshalBinary")) ||
		found(p.MethodByName("MarshalText")) || found(p.MethodByName("UnmarshalText"))
}

// reencode decodes a state and encodes it again.
func (k *kind) reencode(b []byte) ([]byte, error) {
	st, err := k.decode(b)
	if err != nil {
		return nil, err
	}
	return k.encodeGiven(k.value(st))
}

func init() { codec.DocumentsOnly[reflect.TypeFor[Doc]()] = true }

// After each Apply the state is normalized: a walk gives it the form in which it comes back from
// its encoding. Kind.Normalized lets most events on a large state skip the walk. The declaration
// may be false, so the live state and its replays are kept equal without relying on it:
//
//  1. A record whose walk was skipped has the flag Envelope.Unwalked. Replays follow that flag,
//     not the declaration, so they skip exactly the same walks in every process.
//  2. An unmarked event that follows marked ones normalizes the state before Apply too. It
//     therefore does not matter whether a replay starts from a snapshot between them.
//  3. The first event after a state was rebuilt is never marked, since an earlier process may have
//     stored a snapshot there and then stopped trusting the declaration.
//  4. The declaration is checked by each walk that is not skipped, and before the state is encoded
//     to be stored. After a failed check no more records are marked, and the state is replaced by
//     a replay of its records before it is stored.
//
// With or without the declaration, a type needs no walk if it has no pointers, times, interfaces,
// checked map keys or fields that a tag clears, and no two slices or maps of the same type.

// normalization holds what a kind needs in order to decide whether the state must be normalized
// after an Apply. Normalizing visits the entire state, which is called a walk.
type normalization struct {
	declared  bool        // Kind.Normalized
	disproved atomic.Bool // an Apply has broken that promise
	testing   atomic.Bool // savepointtest checks it after every event, also in replays

	report func(id, by string, problem error) // set by Register
	shared kindSharing
}

// trusted reports whether Kind.Normalized is set and no check has found it to be false.
func (n *normalization) trusted() bool { return n.declared && !n.disproved.Load() }

// skipsWalk reports whether normalizing the state (the walk) can be skipped after the draft's next
// event.
func (d *draft) skipsWalk() bool {
	n := &d.m.kind.normal
	return n.trusted() && d.m.walked && !d.state.compared && d.stateSize() > sampling.SmallState && !n.testing.Load()
}

// normalize normalizes value, a *S, in place after an event of type t was applied to it. It fails
// if encoding the state would lose data. marks and elements are as in codec.Settler.Count.
func (k *kind) normalize(id string, t *eventType, value any, marks *codec.Marks) (elements int64, err error) {
	if k.settler == nil || t.settled {
		return 0, nil
	}
	if k.normal.trusted() {
		if elements, err = k.unsettled(value, marks); err == nil {
			return elements, nil
		}
		k.checkDeclaration(id, t, value)
	}
	defer guard("a method of the state", &err)
	if elements, err = k.settler.Count(value, false, marks); err != nil {
		return 0, fmt.Errorf("%w: Apply leaves a state that cannot be stored as it is: %w", ErrBadEvent, err)
	}
	return elements, nil
}

// unsettled returns an error if value, a *S, is not normalized. The rest is as in normalize.
func (k *kind) unsettled(value any, marks *codec.Marks) (elements int64, err error) {
	if k.settler == nil {
		return 0, nil
	}
	defer guard("a method of the state", &err)
	return k.settler.Count(value, true, marks)
}

func (k *kind) isNormalized(value any) bool {
	_, err := k.unsettled(value, nil)
	return err == nil
}

// checkDeclaration reports whether value, a *S, is already normalized, as Kind.Normalized promises.
// If it is not, the kind stops trusting that promise. t is the type of the event to blame, or nil
// if that is unknown.
func (k *kind) checkDeclaration(id string, t *eventType, value any) bool {
	_, problem := k.unsettled(value, nil)
	if problem != nil && k.normal.declared && !k.normal.disproved.Swap(true) {
		by := "an Apply"
		if t != nil {
			by = "Apply of event " + t.name
		}
		k.normal.report(id, by, problem)
	}
	return problem == nil
}

// makeUpWalks normalizes value, a *S, belatedly, after events for which normalization was skipped.
// It is too late to reject those events. So if the state refers to the same pointer or map twice,
// each reference gets its own copy, as it would in a snapshot. A state that cannot be encoded is
// left unchanged for the next event to repair.
func (k *kind) makeUpWalks(id string, value any) {
	if k.checkDeclaration(id, nil, value) {
		return
	}
	enc, err := k.encode(value)
	if err != nil {
		return
	}
	if st, err := k.decode(enc); err == nil {
		reflect.ValueOf(value).Elem().Set(reflect.ValueOf(k.value(st)).Elem())
	}
}

// checkSkipped reports whether the live state is normalized, as Kind.Normalized promises. It
// examines the state only if normalization was skipped for some events.
func (m *machine) checkSkipped() bool {
	if m.unwalked {
		m.unwalked = !m.kind.checkDeclaration(m.id, nil, m.kind.value(m.live))
		m.walked = m.walked && !m.unwalked
	}
	return !m.unwalked
}

// applyLive applies a decoded event to the live state. Unless the draft skips normalization, it
// then audits the new state for data that encoding would lose, and normalizes it. scope selects
// what the audit examines.
func (d *draft) applyLive(t *eventType, ev any, size int, scope codec.Scope) (err error) {
	m, k, value := d.m, d.m.kind, d.value()
	d.state.touched = true
	if m.unwalked && !d.state.skipsWalk {
		k.makeUpWalks(m.id, value)
	}
	m.unwalked, m.walked = d.state.skipsWalk, true
	if m.marks == nil && k.settler != nil && t.sharing.surface != nil {
		m.marks = new(walkMarks)
	}
	var p probe
	p.begin(k, t, value, m.marks, m.unwalked)
	var start time.Time
	large := d.stateSize() > sampling.SmallState
	if large {
		start = time.Now()
	}
	if err := k.apply(ev, value, &d.meta); err != nil {
		return err
	}
	var apply, walk time.Duration
	if large {
		apply = time.Since(start)
	}
	var elements int64
	if !m.unwalked && (k.settler != nil || scope != 0) {
		if elements, err = d.normalizeAudited(t, scope, &p.nested); err != nil {
			return err
		}
		if large {
			walk = time.Since(start) - apply
			d.noteWalk(t, apply, walk)
		}
	}
	d.noteElements(elements + p.end(k, m.id, t, value, m.marks, m.unwalked))
	if large {
		d.addReplayCost(apply, walk+time.Duration(size)*replayPerByte)
	}
	return nil
}

// applyEvent is the counterpart of draft.applyLive for a replay. ev has the type r.typ. unwalked
// reports whether normalization was skipped when the event was first appended.
func (r *replay) applyEvent(ev any, unwalked bool) error {
	k, value := r.kind, r.kind.value(r.st)
	if r.unwalked && !unwalked {
		k.makeUpWalks(r.id, value)
	}
	r.unwalked = unwalked
	return k.applyToCopy(r.id, r.typ, ev, value, &r.meta, &r.marks, unwalked)
}

// applyToCopy applies an event of type t to value, a *S that is not a live state, and normalizes
// the result unless unwalked is set.
func (k *kind) applyToCopy(id string, t *eventType, ev, value any, meta *Meta, last *walkMarks, unwalked bool) error {
	var p probe
	p.begin(k, t, value, last, unwalked)
	if err := k.apply(ev, value, meta); err != nil {
		return err
	}
	if !unwalked {
		if _, err := k.normalize(id, t, value, &p.nested); err != nil {
			return err
		}
	} else if k.normal.testing.Load() && k.normal.trusted() {
		k.checkDeclaration(id, t, value)
	}
	p.end(k, id, t, value, last, unwalked)
	return nil
}

// reportNotNormalized logs and counts that a kind sets Kind.Normalized, but has a state that is not
// normalized. by names the Apply that produced the state.
func (db *DB) reportNotNormalized(k *kind, id, by string, problem error) {
	text := fmt.Sprintf("%s leaves a %s that is not normalized, so Kind.Normalized is ignored: %v; correct the Apply, or remove Kind.Normalized",
		by, k.name, problem)
	db.log.Error(text, "kind", k.name, "id", id)
	db.metrics.losses.notNormalized.Add(1)
	db.metrics.losses.add(text)
}

// The code below compares states. An encoding method may write different bytes for equal values, as
// encoding/gob and protobuf do for maps. Where such methods are involved, different bytes do not
// prove that two values differ, so the decoded values are compared instead.

// reencodings is how many times a state is encoded again to find out whether its bytes vary. The
// number is high because Go iterates over a map of two entries in the same order seven times out of
// eight.
const reencodings = 128

// sameStates reports whether two encoded states decode to equal values.
func (k *kind) sameStates(a, b []byte) bool {
	if sameEncoded(a, b) {
		return true
	}
	return k.selfCoded() && sameDecoded(a, b, func(enc []byte) (any, error) {
		st, err := k.decode(enc)
		if err != nil {
			return nil, err
		}
		return k.value(st), nil
	})
}

// sameEncoded reports whether two encoded states are the same document.
func sameEncoded(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := codec.ContentSum(a)
	y, errY := codec.ContentSum(b)
	return errX == nil && errY == nil && x == y
}

// sameDecoded reports whether decode returns equal values for a and b.
func sameDecoded(a, b []byte, decode func([]byte) (any, error)) bool {
	x, errX := decode(a)
	y, errY := decode(b)
	return errX == nil && errY == nil && codec.SameValues(x, y)
}

// stateDifferences lists the places where two encoded states differ.
func (k *kind) stateDifferences(a, b []byte) []string {
	how := differences(a, b)
	if len(how) > 0 && k.selfCoded() && k.sameStates(a, b) {
		return nil
	}
	return how
}

// compareStates reports whether a and b, each a *State[S], would be stored as equal values. If not,
// how lists where they differ.
func (k *kind) compareStates(a, b any) (same bool, how []string) {
	if same, how = sameDocuments(k.value(a), k.value(b)); same || !k.selfCoded() {
		return same, how
	}
	if x, y := encodeOrNil(k, a), encodeOrNil(k, b); x != nil && k.sameStates(x, y) {
		return true, nil
	}
	return false, how
}

// compareCommon is like compareStates, but ignores the fields that any of the stored shapes with the
// given numbers lacks. Their values depend on where a replay starts.
func (k *kind) compareCommon(a, b any, shapes ...uint32) (same bool, how []string) {
	same, how = k.compareStates(a, b)
	for _, shape := range shapes {
		if same || !k.readsShape(shape) {
			continue
		}
		x, errX := k.narrowed(a, shape)
		y, errY := k.narrowed(b, shape)
		if errX == nil && errY == nil {
			a, b = x, y
			same, how = k.compareStates(a, b)
		}
	}
	return same, how
}

// addedSince returns the fields that have a value in st, a *State[S], and that the stored shape with
// the given number lacks. readsShape must accept that number.
func (k *kind) addedSince(shape uint32, st any) []string {
	old := k.fields.OtherState(shape, k.shape).Text
	_, fields, _ := codec.NarrowToAny(encodeOrNil(k, st), []string{kindnote.ShapeOf(k.state)}, []string{old})
	return fields
}

// widensFloats reports whether the state has fewer fields of type float32 than a stored shape. The
// same rules then give other results.
func (k *kind) widensFloats(shape uint32) bool {
	other := k.fields.OtherState(shape, k.shape)
	return other != nil && strings.Count(other.Text, "float32") > strings.Count(kindnote.ShapeOf(k.state), "float32")
}

// readsShape reports whether a number stands for another shape of the state that the kind reads
// without a migration.
func (k *kind) readsShape(shape uint32) bool {
	other := k.fields.OtherState(shape, k.shape)
	return other != nil && slices.ContainsFunc(other.Versions, func(v uint64) bool { return !k.upcasts(v) })
}

// narrowed returns st, a *State[S], without the fields and registered types that the stored shape
// with the given number lacks. It does not modify st.
func (k *kind) narrowed(st any, shape uint32) (any, error) {
	other := k.fields.OtherState(shape, k.shape)
	if other == nil {
		return st, nil
	}
	enc, err := k.encode(k.value(st))
	if err == nil {
		enc, err = codec.NarrowTypes(enc, kindnote.ShapeOf(k.state), other.Text)
	}
	if err != nil {
		return nil, err
	}
	return k.decode(enc)
}

// sameDocuments compares two values as documents and returns up to ten differences.
func sameDocuments(a, b any) (bool, []string) {
	da, err := codec.Normalize(a)
	if err != nil {
		return false, []string{err.Error()}
	}
	db, err := codec.Normalize(b)
	if err != nil {
		return false, []string{err.Error()}
	}
	if codec.Equal(da, db) {
		return true, nil
	}
	return false, codec.Diff(da, db, 10)
}

// sumVaries reports whether encoding st, a *State[S], again can give a digest other than sum, which
// was just computed for it. If so, a mismatch with a stored digest does not prove that the state
// differs.
func (k *kind) sumVaries(st any, sum record.StateSum) bool {
	if !k.selfCoded() {
		return false
	}
	for range reencodings {
		if again, err := sumState(k, encodeOrNil(k, st)); err == nil && again != sum {
			return true
		}
	}
	return false
}

// encodingCaveat returns text to append to a message about a mismatched state digest. The text says
// that one of the state's own encoding methods may be the cause. It is "" if the state has no such
// methods.
func (k *kind) encodingCaveat() string {
	if !k.selfCoded() {
		return ""
	}
	return caveatFor(k.audit.state)
}

func caveatFor(a *codec.Auditor) string {
	return " (or " + a.Encoder() + " does not always write the same bytes for the same value)"
}

// Whether the states of a kind are encoded in a stable order.
const (
	orderUnknown = iota
	orderFixed
	orderRandom
)

const encodedAgain = 16 // how often changed encodes each of the first two differing states again

// changed reports whether two encoded states differ. The first time that it sees a difference, it
// tests whether the kind's encoding is stable, by decoding both states and encoding them again. If
// that alone produces a difference, comparisons prove nothing for this kind, and changed always
// returns false from then on.
func changed(k *kind, a, b []byte) bool {
	o := &k.order
	if k.sameStates(a, b) || o.Load() == orderRandom {
		return false
	}
	for _, enc := range [][]byte{a, b} {
		for n := 0; n < encodedAgain && o.Load() == orderUnknown; n++ {
			st, err := k.decode(enc)
			if err != nil || !k.sameStates(enc, encodeOrNil(k, st)) {
				o.Store(orderRandom)
				return false
			}
		}
	}
	o.CompareAndSwap(orderUnknown, orderFixed)
	return o.Load() == orderFixed
}

// modifiedSince reports whether value, a *S, has been modified since its encoding was before. A
// value that can no longer be encoded has been. field is as for changedField.
func (k *kind) modifiedSince(before []byte, value any) (field string, modified bool) {
	after, err := k.encode(value)
	if err != nil {
		after = nil
	} else if !changed(k, before, after) {
		return "", false
	}
	return changedField(k, before, after), true
}

// changedField returns the name of the field that differs between two encoded states, or "" if it
// cannot be determined.
func changedField(k *kind, before, after []byte) string {
	t := k.state
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	how := differences(before, after)
	if t.Kind() != reflect.Struct || customCoding(t) || len(how) == 0 {
		return ""
	}
	if end := strings.IndexAny(how[0], ".[:"); end > 0 {
		return how[0][:end]
	}
	return ""
}

// hasValues reports whether the *State[S] st is equal to the encoded state enc.
func (k *kind) hasValues(st any, enc []byte) bool {
	own, err := k.encode(k.value(st))
	switch {
	case err != nil || bytes.Equal(own, enc):
		return err == nil
	case k.patched != nil && k.patched.Same != nil:
		return k.patched.Same(k.shown(own), k.shown(enc))
	}
	return len(k.stateDifferences(own, enc)) == 0
}

// maxDifferences is the maximum number of differences listed for two documents.
const maxDifferences = 10

// differences lists the places where two encoded documents differ.
func differences(a, b []byte) []string {
	x, err := codec.Document(a)
	if err != nil {
		return []string{err.Error()}
	}
	y, err := codec.Document(b)
	if err != nil {
		return []string{err.Error()}
	}
	return codec.Diff(x, y, maxDifferences)
}
