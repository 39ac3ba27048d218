package display

import (
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// StoredKeys returns the keys and indexes under which doc stores the value at p, including those of
// the wrappers that paths omit. doc is an event, a state or, if isPatch is set, a patch of package
// keep, in which p is a path of the resulting state. ok is false unless p leads to a single value.
func StoredKeys(doc any, isPatch bool, p fieldpath.Path) (keys []string, ok bool) {
	s := side{schema: schema{kept: isPatch || has(doc, patch.MetaKey)}, root: doc, homes: homes{}, isPatch: isPatch}
	at, _, ok := s.lookup(p, false)
	return texts(at.stored), ok && !slices.ContainsFunc(at.stored, isSpan)
}

// texts returns keys as text, in which an index and an integer key are alike.
func texts(keys []any) (list []string) {
	for _, key := range keys {
		list = append(list, fmt.Sprint(key))
	}
	return list
}

// operandOf returns the keys of the new value or the inner edit in an edit, or nil if it has none.
// Package patch describes the operators.
func operandOf(edit any) []any {
	switch {
	case has(edit, "$set"):
		return []any{"$set"}
	case has(edit, "$wrap"):
		return []any{"$wrap", 1}
	case has(edit, "$unwrap"):
		return []any{"$unwrap", 0}
	}
	return nil
}

// editOf returns the keys of the edit or the inserted element that yields the element at an index
// of the new list. The keys of edits are indexes of the old list. If no edit yields that element,
// the result selects nothing.
func editOf(edits map[int64]any, index any) []any {
	want, isIndex := index.(int64)
	var shift int64 // from an old index to the new one
	for _, old := range slices.Sorted(maps.Keys(edits)) {
		inserted, _ := child(edits[old], "$insert").([]any)
		removed, _ := child(edits[old], "$remove").(int64)
		switch offset := want - (old + shift); {
		case !isIndex:
		case offset >= 0 && offset < int64(len(inserted)):
			return []any{old, "$insert", int(offset)}
		case offset == 0 && removed == 0 && !has(edits[old], "$insert"):
			return []any{old}
		}
		shift += int64(len(inserted)) - removed
	}
	return []any{nil}
}
