package codec

import (
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
)

var schemas = map[*Adapter]func(reflect.Type) string{}

// SetSchema registers describe for the adapter a. Given a type, describe returns a description of
// the documents to which a converts values of that type; see [Schema].
//
// [Shape] records only the name of an adapted Go type. An adapter therefore needs SetSchema if its
// documents can change while that name stays the same. SetSchema must be called from an init
// function.
func SetSchema(a *Adapter, describe func(reflect.Type) string) { schemas[a] = describe }

// Schema returns a hash of the descriptions of all adapted types that a value of type t can
// contain, or "" if there are none. A value is encoded to the same document as long as both the
// [Shape] and the Schema of its type stay the same.
func Schema(t reflect.Type) string {
	var found []string
	for _, t := range adaptedIn(t) {
		if describe := schemas[AdapterOf(t)]; describe != nil {
			found = append(found, describe(t))
		}
	}
	if len(found) == 0 {
		return ""
	}
	slices.Sort(found)
	sum := sha256.Sum256([]byte(strings.Join(found, "\x00")))
	return hex.EncodeToString(sum[:8])
}

// adaptedIn returns the adapted types that a value of type t can refer to directly.
func adaptedIn(t reflect.Type) (found []reflect.Type) {
	seen := map[reflect.Type]bool{}
	var visit func(reflect.Type)
	visit = func(t reflect.Type) {
		if seen[t] {
			return
		}
		seen[t] = true
		if AdapterOf(t) != nil {
			found = append(found, t)
			return
		}
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(t.Elem())
		case reflect.Struct:
			if m, _ := encodedBy(t); m == byShape {
				for _, f := range layoutOf(t, []string{"msgpack"}).fields {
					visit(f.typ)
				}
			}
		case reflect.Interface:
			for _, concrete := range RegisteredTypes() {
				if concrete.Implements(t) {
					visit(concrete)
				}
			}
		}
	}
	visit(t)
	return found
}
