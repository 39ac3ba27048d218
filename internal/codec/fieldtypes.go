package codec

import (
	"reflect"
	"sync"
)

var fieldTypes sync.Map // reflect.Type -> map[string]reflect.Type

// FieldTypes returns the types of a struct's fields by their stored names. The result is shared
// and must not be modified.
func FieldTypes(t reflect.Type) map[string]reflect.Type {
	if types, ok := fieldTypes.Load(t); ok {
		return types.(map[string]reflect.Type)
	}
	keys := []string{"msgpack"}
	if planOf(t).marshalMsg {
		keys = []string{"msg", "msgpack"}
	}
	types := map[string]reflect.Type{}
	for _, f := range layoutOf(t, keys).fields {
		types[f.name] = f.typ
	}
	fieldTypes.Store(t, types)
	return types
}

// HasOwnEncoding reports whether methods or an adapter determine the stored form of t, so that it
// cannot be derived from t's kind and fields.
func HasOwnEncoding(t reflect.Type) bool {
	m, _ := encodedBy(t)
	return m != byShape
}
