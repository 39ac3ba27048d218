package core

import (
	"reflect"
	"strings"

	"github.com/liap-tui/savepoint/internal/core/compare"
)

// This file decides for the audits whether a state has changed.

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
	if compare.Same(k, a, b) || o.Load() == orderRandom {
		return false
	}
	for _, enc := range [][]byte{a, b} {
		for n := 0; n < encodedAgain && o.Load() == orderUnknown; n++ {
			st, err := k.Decode(enc)
			if err != nil || !compare.Same(k, enc, k.EncodeOrNil(st)) {
				o.Store(orderRandom)
				return false
			}
		}
	}
	o.CompareAndSwap(orderUnknown, orderFixed)
	return o.Load() == orderFixed
}

// ModifiedSince reports whether value, a *S, has been modified since its encoding was before. A
// value that can no longer be encoded has been. field names the field that differs, or is "" if
// that is unknown.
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
	t := k.StateType
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	how := compare.Documents(before, after)
	if t.Kind() != reflect.Struct || customCoding(t) || len(how) == 0 {
		return ""
	}
	if end := strings.IndexAny(how[0], ".[:"); end > 0 {
		return how[0][:end]
	}
	return ""
}
