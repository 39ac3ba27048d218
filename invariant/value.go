package invariant

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

const (
	maxBytes = 1024    // a byte string up to this size is a list of numbers, such as a board; a longer one is one value
	maxExact = 1 << 40 // sums of integers below this are exact in a float64
)

// key is an index of a list or a key of a map.
type key struct {
	number int64
	text   string
	isText bool
}

func (k key) value() any {
	if k.isText {
		return k.text
	}
	return k.number
}

func (k key) below(at uint64) uint64 { return mix(at + mix(uint64(k.number)) + hashText(k.text)) }

// each calls fn with the elements of a list or map. Other values have none.
func each(v any, fn func(key, any)) {
	switch v := v.(type) {
	case []any:
		for i, e := range v {
			fn(key{number: int64(i)}, e)
		}
	case []byte:
		if len(v) <= maxBytes {
			for i, e := range v {
				fn(key{number: int64(i)}, int64(e))
			}
		}
	case map[string]any:
		for k, e := range v {
			fn(key{text: k, isText: true}, e)
		}
	case map[int64]any:
		for k, e := range v {
			fn(key{number: k}, e)
		}
	case map[uint64]any:
		for k, e := range v {
			fn(key{number: int64(k)}, e)
		}
	}
}

func isList(v any) bool {
	switch v.(type) {
	case []any, []byte:
		return true
	}
	return false
}

// length returns the length of a list or map, 0 for nil, and NaN for any other value.
func length(v any) any {
	switch v := v.(type) {
	case nil:
		return int64(0)
	case []any:
		return int64(len(v))
	case []byte:
		return int64(len(v))
	case map[string]any:
		return int64(len(v))
	case map[int64]any:
		return int64(len(v))
	case map[uint64]any:
		return int64(len(v))
	}
	return math.NaN()
}

// amount converts a number or a time to a float64. It returns 0 for nil, and NaN for any other
// value.
func amount(v any) float64 {
	switch v := v.(type) {
	case nil:
		return 0
	case int64:
		return float64(v)
	case uint64:
		return float64(v)
	case float64:
		return v
	case time.Time:
		return float64(v.Unix()) + float64(v.Nanosecond())/1e9
	}
	return math.NaN()
}

func whole(x float64) bool { return x == math.Trunc(x) && math.Abs(x) < maxExact }

// identity returns the hash by which values are compared. 3 and 3.0 have the same hash, as do nil,
// empty lists and empty maps.
func identity(v any) uint64 {
	switch v := v.(type) {
	case int64:
		return mix(uint64(v))
	case uint64:
		return mix(mix(v))
	case float64:
		if whole(v) {
			return mix(uint64(int64(v)))
		}
		return mix(math.Float64bits(v))
	case string:
		return mix(hashText(v))
	case bool:
		return hashText(strconv.FormatBool(v))
	case time.Time:
		return mix(mix(uint64(v.Unix())) + uint64(v.Nanosecond()))
	case []byte:
		if len(v) > maxBytes {
			return hashText(v)
		}
	}
	var sum uint64
	each(v, func(k key, e any) { sum += k.below(mix(identity(e))) })
	return sum
}

// mix scrambles bits as SplitMix64 does. It has no seed, so the same games always produce the same
// rules.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// hashText returns the 64-bit FNV-1a hash of s.
func hashText[T string | []byte](s T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// literal formats a value as it appears in a sentence.
func literal(v any) string {
	switch v := v.(type) {
	case nil:
		return "nothing"
	case string:
		return "'" + escape(v, "'") + "'"
	case float64:
		if whole(v) {
			return strconv.FormatInt(int64(v), 10)
		}
	case time.Time:
		return v.UTC().Format(time.RFC3339Nano)
	}
	return escape(fmt.Sprint(v), "")
}

// brief is like literal, but truncates the result for use in a message.
func brief(v any) string {
	full := literal(v)
	if cut := fmt.Sprintf("%.60s", full); cut != full {
		return cut + "..."
	}
	return full
}
