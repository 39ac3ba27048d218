package display

import (
	"cmp"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// Keys in the documents of package keep; see docs/internals/FORMAT.md.
const (
	refKey      = "$ref"
	atKey       = "$at"
	lenKey      = "$len"
	objectsKey  = "$objects"
	externalKey = "$external"
)

// absent stands for a missing entry or element.
type absent struct{}

// child returns the entry or element of v that key selects, or absent{}.
func child(v, key any) (c any) {
	found := false
	switch key := key.(type) {
	case string:
		m, _ := v.(map[string]any)
		c, found = m[key]
	case int64:
		if m, ok := v.(map[uint64]any); ok && key >= 0 {
			return child(m, uint64(key))
		}
		m, _ := v.(map[int64]any)
		c, found = m[key]
	case uint64:
		m, _ := v.(map[uint64]any)
		c, found = m[key]
	case span:
		if list, _ := v.([]any); key.first < len(list) && key.first <= key.last {
			return list[key.first : min(key.last, len(list)-1)+1]
		}
	case int:
		if list, _ := v.([]any); key < len(list) {
			return list[key]
		}
	}
	if !found {
		return absent{}
	}
	return c
}

func has(v, key any) bool { return child(v, key) != absent{} }

// keysOf returns the sorted keys of v, and whether it is a map.
func keysOf(v any) ([]any, bool) {
	switch v := v.(type) {
	case map[string]any:
		return sortedKeys(v), true
	case map[int64]any:
		return sortedKeys(v), true
	case map[uint64]any:
		keys := sortedKeys(v)
		for i, key := range keys {
			if n := int64(key.(uint64)); n >= 0 { // as in a map that has no large key
				keys[i] = n
			}
		}
		return keys, true
	}
	return nil, false
}

func sortedKeys[K cmp.Ordered](m map[K]any) []any {
	keys := make([]any, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		keys = append(keys, key)
	}
	return keys
}

// objectID returns the ID of the object that v is, or refers to as a whole.
func objectID(v any) (id int64, ok bool) {
	m, _ := v.(map[string]any)
	if id, ok = m[patch.IDKey].(int64); !ok && len(m) == 1 {
		id, ok = m[refKey].(int64)
	}
	return id, ok
}

// homes remembers the paths at which objects were last seen, by their IDs. Objects rarely move, so
// most states of a history need no search.
type homes map[int64][]any

// find returns an object of root and its path, or absent{}.
func (h homes) find(root any, id int64) (object any, steps []any) {
	if id == 0 {
		return root, nil
	}
	if table := child(root, objectsKey); has(table, id) {
		return child(table, id), []any{objectsKey, id}
	}
	for range 2 {
		object = root
		for _, step := range h[id] {
			object = child(object, step)
		}
		if child(object, patch.IDKey) == id {
			return object, h[id]
		}
		clear(h)
		h.add(root, nil)
	}
	return absent{}, []any{objectsKey, id}
}

func (h homes) add(v any, steps []any) {
	if id, ok := child(v, patch.IDKey).(int64); ok {
		h[id] = slices.Clone(steps)
	}
	list, _ := v.([]any)
	for i, e := range list {
		h.add(e, append(steps, i))
	}
	keys, _ := keysOf(v)
	for _, key := range keys {
		h.add(child(v, key), append(steps, key))
	}
}
