package codec

import "reflect"

// HasOmitEmpty reports whether the option omitempty applies to a field anywhere in t. A shape does
// not record that option, so equal values of one shape can have different encodings.
func HasOmitEmpty(t reflect.Type) bool {
	seen := map[reflect.Type]bool{}
	var has func(reflect.Type) bool
	has = func(t reflect.Type) bool {
		if seen[t] {
			return false
		}
		seen[t] = true
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			return has(t.Elem())
		case reflect.Interface:
			for _, variant := range RegisteredTypes() {
				if variant.Implements(t) && has(variant) {
					return true
				}
			}
		case reflect.Struct:
			for f := range t.Fields() {
				if (f.IsExported() || f.Anonymous) && (omitsEmpty(t, f) || has(f.Type)) {
					return true
				}
			}
		}
		return false
	}
	return has(t)
}
