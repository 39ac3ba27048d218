package codec

import (
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"slices"
	"strings"
)

var schemas = map[*Adapter]func(reflect.Type) string{}

// SetSchema sets the function that describes the documents that the adapter a produces for a type;
// see [Schema]. An adapter needs this if its documents can change while the Go type keeps its name,
// because [Shape] records only that name. SetSchema must be called from an init function.
func SetSchema(a *Adapter, describe func(reflect.Type) string) { schemas[a] = describe }

// Schema returns a hash of the descriptions of all adapted types that a value of type t can
// contain, or "" if there are none. A value is encoded to the same document as long as both the
// [Shape] and the Schema of its type stay the same.
func Schema(t reflect.Type) string {
	var found []string
	seen := map[reflect.Type]bool{}
	var visit func(reflect.Type)
	visit = func(t reflect.Type) {
		if seen[t] {
			return
		}
		seen[t] = true
		if describe := schemas[AdapterOf(t)]; describe != nil {
			found = append(found, describe(t))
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
	if visit(t); len(found) == 0 {
		return ""
	}
	slices.Sort(found)
	sum := sha256.Sum256([]byte(strings.Join(found, "\x00")))
	return hex.EncodeToString(sum[:8])
}
