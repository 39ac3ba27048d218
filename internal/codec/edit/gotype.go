package edit

import (
	"go/token"
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file follows a path through the application's types, as far as they determine the stored
// form. A nil type is unknown.

var (
	durationType = reflect.TypeFor[time.Duration]()
	timeType     = reflect.TypeFor[time.Time]()
)

// storedType returns what t points to, or nil if that type encodes itself.
func storedType(t reflect.Type) reflect.Type {
	for range codec.MaxDepth { // A pointer type may point to itself.
		switch {
		case t == nil, t == timeType:
			return t
		case t.Kind() == reflect.Pointer:
			t = t.Elem()
		case codec.HasOwnEncoding(t):
			return nil
		default:
			return t
		}
	}
	return nil
}

// childType returns the type of the child with the given name, in the value at p.
func (d document) childType(p place, name string) reflect.Type {
	switch t := p.typ; {
	case t == nil:
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array, t.Kind() == reflect.Map && d.class(p.start) != codec.Array:
		return storedType(t.Elem())
	case t.Kind() != reflect.Struct:
	case !d.graph:
		return storedType(codec.FieldTypes(t)[name])
	default:
		for f := range t.Fields() {
			if tag := f.Tag.Get("keep"); tag == name || (f.Name == name && !token.IsIdentifier(tag)) {
				return storedType(f.Type)
			}
		}
	}
	return nil
}

// wrappedType returns the type of the content of the wrapper at p.
func (d document) wrappedType(p place) reflect.Type {
	c, named := d.child(p.start, codec.TypeKey)
	if !named {
		return p.typ
	}
	name, _ := decode(d.value(c)).(string)
	for _, t := range []reflect.Type{durationType, timeType} {
		if name == t.String() {
			return t
		}
	}
	return storedType(codec.TypeOfName(name))
}

// is reports whether the value at p is known to be of kind k.
func (p place) is(k reflect.Kind) bool { return p.typ != nil && p.typ.Kind() == k }
