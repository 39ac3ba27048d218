package history

import (
	"errors"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// These comparisons ignore the differences between a replay and a stored state that no rule has
// caused.

// sameWithout reports whether a and b, each a *State[S], are equal once blank has cleared some
// values.
func sameWithout(k *core.Kind, blank func([]byte) ([]byte, error), a, b any) bool {
	x, errX := blank(k.EncodeOrNil(a))
	y, errY := blank(k.EncodeOrNil(b))
	return errX == nil && errY == nil && len(compare.Documents(x, y)) == 0
}

// sameInStoredFields reports whether replayed equals decoded, the state in payload, except in
// fields that payload lacks. Both are a *State[S].
func sameInStoredFields(k *core.Kind, payload []byte, decoded, replayed any) bool {
	stored, errStored := codec.Document(payload)
	full, errFull := codec.Document(k.EncodeOrNil(decoded))
	other, errOther := codec.Document(k.EncodeOrNil(replayed))
	return errors.Join(errStored, errFull, errOther) == nil && dropLacked(stored, full, other) && codec.Equal(full, other)
}

// differsInUnmigrated reports whether the encoded states migrated and replayed differ in a value that
// the migrations have left as it is in payload, the older form of migrated. Any other value may
// belong to a field that was added after payload was stored.
func differsInUnmigrated(payload, migrated, replayed []byte) bool {
	stored, errStored := codec.Document(payload)
	full, errFull := codec.Document(migrated)
	other, errOther := codec.Document(replayed)
	return errors.Join(errStored, errFull, errOther) == nil && differsInKept(stored, full, other)
}

// differsInKept reports whether the document other lacks a nonzero value that stored and full share.
func differsInKept(stored, full, other any) bool {
	switch full := full.(type) {
	case map[string]any:
		return differsInKeptEntries(stored, full, other)
	case map[int64]any:
		return differsInKeptEntries(stored, full, other)
	case map[uint64]any:
		return differsInKeptEntries(stored, full, other)
	case []any:
		stored, isList := stored.([]any)
		other, _ := other.([]any)
		if !isList || len(stored) != len(full) {
			return false
		}
		differs := len(other) != len(full)
		for i := 0; !differs && i < len(full); i++ {
			differs = differsInKept(stored[i], full[i], other[i])
		}
		return differs
	}
	// A zero often stays zero in a migration that rescales or resets its field.
	return full != nil && !reflect.ValueOf(full).IsZero() && codec.Equal(stored, full) && !codec.Equal(full, other)
}

func differsInKeptEntries[K comparable](storedDoc any, full map[K]any, otherDoc any) bool {
	stored, _ := storedDoc.(map[K]any)
	other, _ := otherDoc.(map[K]any)
	for key, was := range stored {
		if value, kept := full[key]; kept && differsInKept(was, value, other[key]) {
			return true
		}
	}
	return false
}

// lacksOnlyTypes is like sameInStoredFields, for a payload that has nil in place of some values of
// registered types.
func lacksOnlyTypes(k *core.Kind, payload []byte, decoded, replayed any) bool {
	stored, errStored := codec.Document(payload)
	full, errFull := codec.Document(k.EncodeOrNil(decoded))
	other, errOther := codec.Document(k.EncodeOrNil(replayed))
	if errors.Join(errStored, errFull, errOther) != nil {
		return false
	}
	dropLacked(stored, full, other)
	return !codec.Equal(full, other) && codec.Equal(full, dropTypes(full, other))
}

// dropTypes returns doc without those values of registered types that are nil in the document
// stored. It may modify doc.
func dropTypes(stored, doc any) any {
	switch doc := doc.(type) {
	case map[string]any:
		if stored == nil && doc[codec.TypeKey] != nil {
			return nil
		}
		dropTypesInMap(stored, doc)
	case map[int64]any:
		dropTypesInMap(stored, doc)
	case map[uint64]any:
		dropTypesInMap(stored, doc)
	case []any:
		stored, _ := stored.([]any)
		for i := range min(len(stored), len(doc)) {
			doc[i] = dropTypes(stored[i], doc[i])
		}
	}
	return doc
}

func dropTypesInMap[K comparable](stored any, doc map[K]any) {
	entries, _ := stored.(map[K]any)
	for key, value := range doc {
		was, has := entries[key]
		doc[key] = dropTypes(was, value)
		if !has && value != nil && doc[key] == nil { // The field has the option omitempty.
			delete(doc, key)
		}
	}
}

// SameAsImported reports whether replayed equals the recorded state that r has just taken from e,
// except in fields that were added since. It is for imported states, whose shape is unknown.
func SameAsImported(k *core.Kind, r *core.Replay, e *record.Envelope, replayed any) bool {
	return e.RecordedShape == 0 && sameInStoredFields(k, r.Recorded(), r.State, replayed)
}

// LacksFields reports whether payload lacks fields of enc, its state after it was encoded again.
func LacksFields(payload, enc []byte) bool {
	stored, errStored := codec.Document(payload)
	full, errFull := codec.Document(enc)
	return errStored == nil && errFull == nil && dropLacked(stored, full, nil)
}

// dropLacked removes the fields that stored lacks from the documents full and other, and reports
// whether there were any. full is stored after it was decoded and encoded again, so it has gained
// only the fields of structs, and no entries of maps.
func dropLacked(stored, full, other any) (dropped bool) {
	switch full := full.(type) {
	case map[string]any:
		return dropLackedInMap(stored, full, other)
	case map[int64]any:
		return dropLackedInMap(stored, full, other)
	case map[uint64]any:
		return dropLackedInMap(stored, full, other)
	case []any:
		stored, _ := stored.([]any)
		other, _ := other.([]any)
		for i := range min(len(stored), len(full)) {
			var element any
			if i < len(other) {
				element = other[i]
			}
			dropped = dropLacked(stored[i], full[i], element) || dropped
		}
	}
	return dropped
}

func dropLackedInMap[K comparable](storedDoc any, full map[K]any, otherDoc any) (dropped bool) {
	stored, isMap := storedDoc.(map[K]any)
	other, _ := otherDoc.(map[K]any)
	onlyAdds := isMap // Otherwise a field that seems to be lacking may have been renamed.
	for name := range stored {
		_, kept := full[name]
		onlyAdds = onlyAdds && kept
	}
	for name, value := range full {
		if was, has := stored[name]; has {
			dropped = dropLacked(was, value, other[name]) || dropped
		} else if onlyAdds {
			delete(full, name)
			delete(other, name)
			dropped = true
		}
	}
	return dropped
}
