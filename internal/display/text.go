package display

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A Number is the text of a decimal or of a math/big value. It is a separate type so that searches
// can compare it numerically, not as a string.
type Number string

// text returns the readable form of the byte string b, whose type leaf describes. The result is a
// string or a Number, or nil if b has no readable form.
func text(leaf *codec.Leaf, b []byte) any {
	var known any
	if decode := decoderOf(leaf.Name); decode != nil {
		known = decode(b)
	}
	if n, ok := known.(Number); ok {
		return n
	}
	if leaf.Text || leaf.Type == reflect.TypeFor[json.RawMessage]() {
		if !utf8.Valid(b) {
			return nil
		}
		return string(b)
	}
	if leaf.Type != nil {
		if s, ok := textByMethod(leaf.Type, b); ok {
			return s
		}
	}
	switch {
	case known != nil:
		return known
	case leaf.Name != "" && isPrintable(b): // A shape does not tell MarshalText from MarshalBinary,
		return string(b)
	case leaf.Name == "" && leaf.Type == nil && isJSON(b): // nor json.RawMessage from []byte.
		return string(b)
	}
	return nil
}

func isPrintable(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t'
	})
}

// isJSON reports whether b is a JSON object, array or string. Numbers are excluded because short
// binary values often consist of digits by chance.
func isJSON(b []byte) bool {
	for _, c := range b {
		if c > ' ' {
			return (c == '{' || c == '[' || c == '"') && json.Valid(b) && utf8.Valid(b)
		}
	}
	return false
}

// textByMethod decodes b into a value of type t and calls its MarshalText or String method.
func textByMethod(t reflect.Type, b []byte) (s string, ok bool) {
	defer func() {
		if recover() != nil { // in the application's method
			ok = false
		}
	}()
	v := reflect.New(t)
	marshaler, hasText := v.Interface().(encoding.TextMarshaler)
	stringer, hasString := v.Interface().(fmt.Stringer)
	if !hasText && !hasString {
		return "", false
	}
	stored, err := codec.Marshal(b)
	if err != nil || codec.Unmarshal(stored, v.Interface()) != nil || hasHugeDecimal(v, 0) {
		return "", false
	}
	if hasText {
		if out, err := marshaler.MarshalText(); err == nil && utf8.Valid(out) {
			return string(out), true
		}
	}
	if !hasString {
		return "", false
	}
	s = stringer.String()
	return s, utf8.ValidString(s)
}

// hasHugeDecimal reports whether v wraps a shopspring decimal with an exponent so large that its
// String method, which writes out every zero, could take minutes and gigabytes.
func hasHugeDecimal(v reflect.Value, depth int) bool {
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct || depth > 4 {
		return false
	}
	for i := range v.NumField() {
		f, field := v.Type().Field(i), v.Field(i)
		if f.Name == "exp" && strings.HasSuffix(f.PkgPath, "/decimal") && field.CanInt() {
			return field.Int() > maxZeros || field.Int() < -maxZeros
		}
		if hasHugeDecimal(field, depth+1) {
			return true
		}
	}
	return false
}
