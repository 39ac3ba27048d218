package carry

import (
	"cmp"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// mapValues returns a copy of a list or a map with fn applied to its values. It returns any other
// value as it is.
func mapValues(v any, fn func(any) any) any {
	switch v := v.(type) {
	case []any:
		result := make([]any, len(v))
		for i := range v {
			result[i] = fn(v[i])
		}
		return result
	case map[string]any:
		return mapEntries(v, fn)
	case map[int64]any:
		return mapEntries(v, fn)
	case map[uint64]any:
		return mapEntries(v, fn)
	}
	return v
}

// eachEntry calls fn for each value in a list or a map. key is "" unless the keys are strings.
func eachEntry(v any, fn func(key string, value any)) {
	switch v := v.(type) {
	case []any:
		for _, value := range v {
			fn("", value)
		}
	case map[string]any:
		for key, value := range v {
			fn(key, value)
		}
	case map[int64]any:
		for _, value := range v {
			fn("", value)
		}
	case map[uint64]any:
		for _, value := range v {
			fn("", value)
		}
	}
}

func mapEntries[K comparable](m map[K]any, fn func(any) any) map[K]any {
	result := make(map[K]any, len(m))
	for key, v := range m {
		result[key] = fn(v)
	}
	return result
}

// appendSorted encodes a document with its keys in order, as patches require.
func appendSorted(b []byte, v any) (_ []byte, err error) {
	switch v := v.(type) {
	case nil:
		return append(b, 0xc0), nil
	case []any:
		b = codec.AppendArray(b, len(v))
		for i := 0; i < len(v) && err == nil; i++ {
			b, err = appendSorted(b, v[i])
		}
		return b, err
	case map[string]any:
		return appendEntries(b, v)
	case map[int64]any:
		return appendEntries(b, v)
	case map[uint64]any:
		return appendEntries(b, v)
	}
	return codec.Append(b, v)
}

func appendEntries[K cmp.Ordered](b []byte, m map[K]any) (_ []byte, err error) {
	b = codec.AppendMap(b, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if b, err = codec.Append(b, key); err == nil {
			b, err = appendSorted(b, m[key])
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}
