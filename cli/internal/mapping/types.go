package mapping

import (
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/internal/codec"
)

// This file finds the Go types of the parts of an event. Throughout, a nil reflect.Type means that
// the type is unknown.

// pointedTo strips all pointers from a type: for **T, it returns T.
func pointedTo(t reflect.Type) reflect.Type {
	for hops := 0; t != nil && t.Kind() == reflect.Pointer && hops < jsonl.MaxDepth; hops++ { // the limit is for a type such as "type p *p"
		t = t.Elem()
	}
	return t
}

// shapeOf is like pointedTo, but returns nil for a type with a custom encoding, because the
// structure of such a type does not show how it is stored.
func shapeOf(t reflect.Type) reflect.Type {
	t = pointedTo(t)
	if t == nil || codec.HasOwnEncoding(t) {
		return nil
	}
	return t
}

// memberType returns the type of the named field if t is a struct, or the element type if t is a
// map. isField reports whether t is a struct. member is nil if there is no such field.
func memberType(t reflect.Type, name string) (member reflect.Type, isField bool) {
	switch t = shapeOf(t); zeroOf(t).Kind() {
	case reflect.Struct:
		return codec.FieldTypes(t)[name], true
	case reflect.Map:
		return t.Elem(), false
	}
	return nil, false
}

// unmappedFields returns the paths of the fields of the struct type t that template, the "data" of
// a mapping entry, does not set. It omits fields that can be nil.
func unmappedFields(template any, t reflect.Type) (paths []string) {
	object, isObject := template.(map[string]any)
	t = shapeOf(t)
	if (!isObject && template != nil) || zeroOf(t).Kind() != reflect.Struct || codec.DocumentsOnly[t] {
		return nil
	}
	for name, field := range codec.FieldTypes(t) {
		value, mapped := object[name]
		if !mapped && !canBeNil(field) {
			paths = append(paths, name)
		} else if value != nil {
			for _, inner := range unmappedFields(value, field) {
				paths = append(paths, name+"."+inner)
			}
		}
	}
	slices.Sort(paths)
	return paths
}

// elementType returns the type of the elements of a slice or an array.
func elementType(t reflect.Type) reflect.Type {
	t = shapeOf(t)
	if t != nil && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array) {
		return t.Elem()
	}
	return nil
}

// isContainer reports whether values of t are JSON objects or arrays.
func isContainer(t reflect.Type) bool {
	switch zeroOf(t).Kind() {
	case reflect.Struct, reflect.Map:
		return true
	case reflect.Slice, reflect.Array:
		return t.Elem().Kind() != reflect.Uint8
	}
	return false
}

func canBeNil(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		return true
	}
	return false
}

// zeroOf is reflect.Zero, but returns the invalid Value for nil.
func zeroOf(t reflect.Type) reflect.Value {
	if t == nil {
		return reflect.Value{}
	}
	return reflect.Zero(t)
}
