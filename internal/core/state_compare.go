package core

import (
	"bytes"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file compares states. An encoding method may write different bytes for equal values, as
// encoding/gob and protobuf do for maps. Where such methods are involved, different bytes do not
// prove that two values differ, so the decoded values are compared instead.

// reencodings is how many times a state is encoded again to find out whether its bytes vary. The
// number is high because Go iterates over a map of two entries in the same order seven times out of
// eight.
const reencodings = 128

// sameStates reports whether two encoded states decode to equal values.
func (k *Kind) sameStates(a, b []byte) bool {
	if sameEncoded(a, b) {
		return true
	}
	return k.SelfCoded() && SameDecoded(a, b, func(enc []byte) (any, error) {
		st, err := k.Decode(enc)
		if err != nil {
			return nil, err
		}
		return k.Value(st), nil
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

// SameDecoded reports whether decode returns equal values for a and b.
func SameDecoded(a, b []byte, decode func([]byte) (any, error)) bool {
	x, errX := decode(a)
	y, errY := decode(b)
	return errX == nil && errY == nil && codec.SameValues(x, y)
}

// StateDifferences lists the places where two encoded states differ.
func (k *Kind) StateDifferences(a, b []byte) []string {
	how := Differences(a, b)
	if len(how) > 0 && k.SelfCoded() && k.sameStates(a, b) {
		return nil
	}
	return how
}

// CompareStates reports whether a and b, each a *State[S], would be stored as equal values. If not,
// how lists where they differ.
func (k *Kind) CompareStates(a, b any) (same bool, how []string) {
	same, how = sameDocuments(k.Value(a), k.Value(b))
	if same || !k.SelfCoded() {
		return same, how
	}
	if x, y := EncodeOrNil(k, a), EncodeOrNil(k, b); x != nil && k.sameStates(x, y) {
		return true, nil
	}
	return false, how
}

// CompareCommon is like compareStates, but ignores the fields that any of the stored shapes with
// the given numbers lacks. Their values depend on where a replay starts.
func (k *Kind) CompareCommon(a, b any, shapes ...uint32) (same bool, how []string) {
	same, how = k.CompareStates(a, b)
	for _, shape := range shapes {
		if same || !k.ReadsShape(shape) {
			continue
		}
		x, errX := k.Narrowed(a, shape)
		y, errY := k.Narrowed(b, shape)
		if errX == nil && errY == nil {
			a, b = x, y
			same, how = k.CompareStates(a, b)
		}
	}
	return same, how
}

// AddedSince returns the fields that have a value in st, a *State[S], and that the stored shape
// with the given number lacks. readsShape must accept that number.
func (k *Kind) AddedSince(shape uint32, st any) []string {
	old := k.Fields.OtherState(shape, k.Shape).Text
	_, fields, _ := codec.NarrowToAny(EncodeOrNil(k, st), []string{kindnote.ShapeOf(k.State)}, []string{old})
	return fields
}

// WidensFloats reports whether the state has fewer fields of type float32 than a stored shape. The
// same rules then give other results.
func (k *Kind) WidensFloats(shape uint32) bool {
	other := k.Fields.OtherState(shape, k.Shape)
	return other != nil && strings.Count(other.Text, "float32") > strings.Count(kindnote.ShapeOf(k.State), "float32")
}

// ReadsShape reports whether a number stands for another shape of the state that the kind reads
// without a migration.
func (k *Kind) ReadsShape(shape uint32) bool {
	other := k.Fields.OtherState(shape, k.Shape)
	return other != nil && slices.ContainsFunc(other.Versions, func(v uint64) bool { return !k.Upcasts(v) })
}

// Narrowed returns st, a *State[S], without the fields and registered types that the stored shape
// with the given number lacks. It does not modify st.
func (k *Kind) Narrowed(st any, shape uint32) (any, error) {
	other := k.Fields.OtherState(shape, k.Shape)
	if other == nil {
		return st, nil
	}
	enc, err := k.Encode(k.Value(st))
	if err == nil {
		enc, err = codec.NarrowTypes(enc, kindnote.ShapeOf(k.State), other.Text)
	}
	if err != nil {
		return nil, err
	}
	return k.Decode(enc)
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
func (k *Kind) sumVaries(st any, sum record.StateSum) bool {
	if !k.SelfCoded() {
		return false
	}
	for range reencodings {
		if again, err := SumState(k, EncodeOrNil(k, st)); err == nil && again != sum {
			return true
		}
	}
	return false
}

// EncodingCaveat returns text to append to a message about a mismatched state digest. The text says
// that one of the state's own encoding methods may be the cause. It is "" if the state has no such
// methods.
func (k *Kind) EncodingCaveat() string {
	if !k.SelfCoded() {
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
func changed(k *Kind, a, b []byte) bool {
	o := &k.order
	if k.sameStates(a, b) || o.Load() == orderRandom {
		return false
	}
	for _, enc := range [][]byte{a, b} {
		for n := 0; n < encodedAgain && o.Load() == orderUnknown; n++ {
			st, err := k.Decode(enc)
			if err != nil || !k.sameStates(enc, EncodeOrNil(k, st)) {
				o.Store(orderRandom)
				return false
			}
		}
	}
	o.CompareAndSwap(orderUnknown, orderFixed)
	return o.Load() == orderFixed
}

// ModifiedSince reports whether value, a *S, has been modified since its encoding was before. A
// value that can no longer be encoded has been. field is as for changedField.
func (k *Kind) ModifiedSince(before []byte, value any) (field string, modified bool) {
	after, err := k.Encode(value)
	if err != nil {
		after = nil
	} else if !changed(k, before, after) {
		return "", false
	}
	return changedField(k, before, after), true
}

// changedField returns the name of the field that differs between two encoded states, or "" if it
// cannot be determined.
func changedField(k *Kind, before, after []byte) string {
	t := k.State
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	how := Differences(before, after)
	if t.Kind() != reflect.Struct || customCoding(t) || len(how) == 0 {
		return ""
	}
	if end := strings.IndexAny(how[0], ".[:"); end > 0 {
		return how[0][:end]
	}
	return ""
}

// HasValues reports whether the *State[S] st is equal to the encoded state enc.
func (k *Kind) HasValues(st any, enc []byte) bool {
	own, err := k.Encode(k.Value(st))
	switch {
	case err != nil:
		return false
	case bytes.Equal(own, enc):
		return true
	case k.Patched != nil && k.Patched.Same != nil:
		return k.Patched.Same(k.WithoutOrigin(own), k.WithoutOrigin(enc))
	}
	return len(k.StateDifferences(own, enc)) == 0
}

// MaxDifferences is the maximum number of differences listed for two documents.
const MaxDifferences = 10

// Differences lists the places where two encoded documents differ.
func Differences(a, b []byte) []string {
	x, err := codec.Document(a)
	if err != nil {
		return []string{err.Error()}
	}
	y, err := codec.Document(b)
	if err != nil {
		return []string{err.Error()}
	}
	return codec.Diff(x, y, MaxDifferences)
}
