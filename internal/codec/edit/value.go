package edit

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
)

// decode returns the document of an encoded value, or nil if there is none.
func decode(b []byte) any {
	v, _ := codec.Document(b)
	return v
}

// IsText reports whether a byte string can be read and set as text, like the result of a
// MarshalText method.
func IsText(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), unicode.IsControl)
}

// readings returns the stored forms that a value from JSON may stand for, the likeliest first.
func readings(value []byte, old any) [][]byte {
	all := [][]byte{value}
	switch v := decode(value).(type) {
	case int64:
		if f := float64(v); math.Abs(f) < 1<<53 {
			all = append(all, readings(codec.AppendFloat(nil, f), old)...)
		}
	case float64:
		if single, err := codec.Marshal(float32(v)); err == nil && math.Abs(v) <= math.MaxFloat32 {
			all = append(all, single)
		}
	case string:
		if t, err := time.Parse(time.RFC3339Nano, v); err == nil {
			all = append(all, codec.AppendTime(nil, t))
			if isTime(old) {
				slices.Reverse(all)
			}
		}
		if b, ok := old.([]byte); ok && IsText(b) {
			all = append(all, codec.AppendBinary(nil, []byte(v)))
		}
	case []any:
		var b []byte
		for _, e := range v {
			if n, ok := e.(int64); ok && n >= 0 && n <= 255 {
				b = append(b, byte(n))
			}
		}
		if _, isBytes := old.([]byte); isBytes && len(b) == len(v) {
			all = append(all, codec.AppendBinary(nil, b))
		}
	}
	return all
}

// float32Code starts the encoding of a float32.
const float32Code = 0xca

// preferForm moves the reading to the front that is encoded like the given sample.
func preferForm(all [][]byte, sample []byte) {
	i := slices.IndexFunc(all, func(v []byte) bool {
		return v != nil && sample != nil && typeName(decode(v)) == typeName(decode(sample)) && (v[0] == float32Code) == (sample[0] == float32Code)
	})
	if i > 0 {
		v := all[i]
		copy(all[1:], all[:i])
		all[0] = v
	}
}

func typeName(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "a boolean"
	case int64, uint64:
		return "an integer"
	case float64:
		return "a floating-point number"
	case string:
		return "a string"
	case []byte:
		return "a byte string"
	case time.Time:
		return "a time"
	case []any:
		return "a list"
	}
	return "an object"
}

// isWrongType reports whether the types alone explain why given cannot replace old. They do not if
// either is null, or if other values of given's type have a reading that fits.
func isWrongType(old, given any) bool {
	_, isString := given.(string)
	_, isList := given.([]any)
	convertible := false
	switch old.(type) {
	case nil:
		return false
	case float64:
		_, convertible = given.(int64)
	case []byte:
		convertible = isString || isList
	}
	return given != nil && !convertible && typeName(old) != typeName(given)
}

// isEmpty reports whether v is nil, or a collection without elements.
func isEmpty(v any) bool {
	r := reflect.ValueOf(v)
	return v == nil || ((r.Kind() == reflect.Slice || r.Kind() == reflect.Map) && r.Len() == 0)
}

// isContent reports whether v is meant for the inside of a wrapper or the target of a reference,
// instead of replacing it.
func isContent(v any) bool {
	fields, _ := v.(map[string]any)
	for name := range fields {
		if strings.HasPrefix(name, "$") && !strings.HasPrefix(name, "$$") {
			return false
		}
	}
	return v != nil
}
