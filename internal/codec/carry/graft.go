package carry

import (
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Graft returns after with the fields that stored has in addition to before. Unlike Into, it follows
// a change that removes elements of a list or entries of a map, and it checks nothing.
func Graft(stored, before, after []byte) ([]byte, error) {
	var docs [3]any
	for i, b := range [][]byte{stored, before, after} {
		var err error
		if docs[i], err = codec.Document(b); err != nil {
			return nil, err
		}
	}
	return appendSorted(nil, graft(docs[0], docs[1], docs[2]))
}

func graft(stored, before, after any) any {
	if equal(before, after) {
		return stored
	}
	switch s := stored.(type) {
	case map[string]any:
		return graftMap(s, before, after)
	case map[int64]any:
		return graftMap(s, before, after)
	case map[uint64]any:
		return graftMap(s, before, after)
	case []any:
		was, _ := before.([]any)
		now, ok := after.([]any)
		if !ok || len(was) != len(s) {
			break
		}
		result, from := slices.Clone(now), 0
		for i, v := range now {
			if len(now) == len(was) {
				result[i] = graft(s[i], was[i], v)
			} else if n := slices.IndexFunc(was[from:], func(old any) bool { return equal(old, v) }); n >= 0 {
				result[i], from = s[from+n], from+n+1
			}
		}
		return result
	}
	return after
}

func graftMap[K comparable](stored map[K]any, before, after any) any {
	was, wasMap := before.(map[K]any)
	now, isMap := after.(map[K]any)
	if !wasMap || !isMap {
		return after
	}
	result := maps.Clone(stored)
	for key := range was {
		if _, has := now[key]; !has {
			delete(result, key)
		}
	}
	for key, v := range now {
		old, had := was[key]
		if s, there := stored[key]; had && there {
			result[key] = graft(s, old, v)
		} else if !had {
			result[key] = v
		}
	}
	return result
}
