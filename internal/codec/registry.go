package codec

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"unicode/utf8"
)

// An interface value whose concrete type is registered is stored as a map with these two keys.
const (
	TypeKey  = "$type"  // the registered name
	ValueKey = "$value" // the concrete value
)

// DocumentsOnly lists the library's own state and event types in which an any always holds a
// document, never a value of a registered type. These types must replay to the same results in
// programs that lack the application's RegisterType calls, such as the standard command-line tool.
// Only init functions write to this map.
var DocumentsOnly = map[reflect.Type]bool{}

// A typeTable holds the concrete types that interface values may have. It is never modified: a
// registration replaces it. A nil table is empty.
type typeTable struct {
	types map[string]reflect.Type
	names map[reflect.Type]string
}

var (
	registry    atomic.Pointer[typeTable]
	registering sync.Mutex // serializes the writers of registry
)

// RegisterType records the name under which interface values of type t are stored. Registering the
// same pair again does nothing.
func RegisterType(name string, t reflect.Type) error {
	switch {
	case name == "" || len(name) > 255 || !utf8.ValidString(name):
		return errors.New("the name must be 1 to 255 bytes of UTF-8")
	case t == nil:
		return errors.New("the value whose type is to be registered is nil: pass a value of the concrete type")
	}
	registering.Lock()
	defer registering.Unlock()
	switch other := TypeOfName(name); {
	case other == t:
		return nil
	case other != nil:
		return fmt.Errorf("the name is already registered for %v: choose a different name", other)
	}
	if other, ok := NameOfType(t); ok {
		return fmt.Errorf("%v is already registered as %q: a type can have only one name", t, other)
	}
	next := &typeTable{types: map[string]reflect.Type{name: t}, names: map[reflect.Type]string{t: name}}
	if old := registry.Load(); old != nil {
		maps.Copy(next.types, old.types)
		maps.Copy(next.names, old.names)
	}
	registry.Store(next)
	return nil
}

// NameOfType returns the name under which t is registered.
func NameOfType(t reflect.Type) (name string, ok bool) {
	if table := registry.Load(); table != nil {
		name, ok = table.names[t]
	}
	return name, ok
}

// TypeOfName returns the type that is registered under name, or nil.
func TypeOfName(name string) reflect.Type {
	if table := registry.Load(); table != nil {
		return table.types[name]
	}
	return nil
}

// RegisteredTypes returns a copy of the registry.
func RegisteredTypes() map[string]reflect.Type {
	types := map[string]reflect.Type{}
	if table := registry.Load(); table != nil {
		maps.Copy(types, table.types)
	}
	return types
}

// nameInAny returns the registered name under which a value of type t is stored when it is held in
// an any. ok is false if t is not registered. It is also false for predeclared types and document
// types, even if they are registered, so that a registration cannot change how documents are
// stored.
func nameInAny(t reflect.Type) (name string, ok bool) {
	if name, ok = NameOfType(t); !ok {
		return "", false
	}
	predeclared := t.PkgPath() == "" && t.Name() != ""
	if predeclared || t == timeType || t == reflect.TypeFor[map[uint64]any]() || slices.Contains(documentTypes, t) {
		return "", false
	}
	return name, true
}

// typeInAny is the inverse of nameInAny. It returns nil if there is no such type.
func typeInAny(name string) reflect.Type {
	t := TypeOfName(name)
	if _, ok := nameInAny(t); !ok {
		return nil
	}
	return t
}

// A variant is a registered type that an interface can hold.
type variant struct {
	name string
	typ  reflect.Type
}

// variantsOf returns the registered types that implement an interface type, sorted by name.
//
// For an any, the result omits types that this package cannot store (see Problems). Every type
// implements any, so the result would otherwise include types that are registered only for package
// keep. Writing a value of an omitted type fails.
func variantsOf(iface reflect.Type) (list []variant) {
	types := RegisteredTypes()
	for _, name := range slices.Sorted(maps.Keys(types)) {
		t := types[name]
		if (isAny(iface) && (typeInAny(name) == nil || len(problemsInAny(t)) > 0)) || !t.Implements(iface) {
			continue
		}
		list = append(list, variant{name, t})
	}
	return list
}
