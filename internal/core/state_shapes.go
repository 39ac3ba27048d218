package core

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// This file relates a state to the other shapes that its type has had.

// CompareCommon is like [compare.States], but ignores the fields that any of the stored shapes with
// the given numbers lacks. Their values depend on where a replay starts.
func (k *Kind) CompareCommon(a, b any, shapes ...uint32) (same bool, how []string) {
	same, how = compare.States(k, a, b)
	for _, shape := range shapes {
		if same || !k.ReadsShape(shape) {
			continue
		}
		x, errX := k.Narrowed(a, shape)
		y, errY := k.Narrowed(b, shape)
		if errX == nil && errY == nil {
			a, b = x, y
			same, how = compare.States(k, a, b)
		}
	}
	return same, how
}

// WidensFloats reports whether the state has fewer fields of type float32 than a stored shape. The
// same rules then give other results.
func (k *Kind) WidensFloats(shape uint32) bool {
	other := k.Fields.OtherState(shape, k.Shape)
	if other == nil {
		return false
	}
	own := kindnote.ShapeOf(k.StateType)
	return strings.Count(other.Text, "float32") > strings.Count(own, "float32")
}

// ReadsShape reports whether a number stands for another shape of the state that the kind reads
// without a migration.
func (k *Kind) ReadsShape(shape uint32) bool {
	other := k.Fields.OtherState(shape, k.Shape)
	needsNoMigration := func(version uint64) bool { return !k.Upcasts(version) }
	return other != nil && slices.ContainsFunc(other.Versions, needsNoMigration)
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
		enc, err = codec.NarrowTypes(enc, kindnote.ShapeOf(k.StateType), other.Text)
	}
	if err != nil {
		return nil, err
	}
	return k.Decode(enc)
}
