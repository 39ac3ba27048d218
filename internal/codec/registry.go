package codec

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"sync"
	"unicode/utf8"
)

// An interface value whose concrete type is registered is stored as a map with these two keys.
const (
	TypeKey  = "$type"  // the registered name
	ValueKey = "$value" // the concrete value
)

// registry holds the concrete types that interface values may have.
var registry = struct {
	sync.RWMutex
	types map[string]reflect.Type
	names map[reflect.Type]string
}{types: map[string]reflect.Type{}, names: map[reflect.Type]string{}}

// RegisterType records the name under which interface values of type t are stored. Registering the
// same pair again does nothing.
func RegisterType(name string, t reflect.Type) error {
	switch {
	case name == "" || len(name) > 255 || !utf8.ValidString(name):
		return errors.New("the name must be 1 to 255 bytes of UTF-8")
	case t == nil:
		return errors.New("the prototype is nil: pass a value of the concrete type")
	}
	registry.Lock()
	defer registry.Unlock()
	if other, ok := registry.types[name]; ok && other != t {
		return fmt.Errorf("the name is already registered for %v: choose a different name", other)
	}
	if other, ok := registry.names[t]; ok && other != name {
		return fmt.Errorf("%v is already registered as %q: a type has one name", t, other)
	}
	registry.types[name], registry.names[t] = t, name
	return nil
}

// NameOfType returns the name under which t is registered.
func NameOfType(t reflect.Type) (name string, ok bool) {
	registry.RLock()
	defer registry.RUnlock()
	name, ok = registry.names[t]
	return name, ok
}

// TypeOfName returns the type that is registered under name, or nil.
func TypeOfName(name string) reflect.Type {
	registry.RLock()
	defer registry.RUnlock()
	return registry.types[name]
}

// RegisteredTypes returns a copy of the registry.
func RegisteredTypes() map[string]reflect.Type {
	registry.RLock()
	defer registry.RUnlock()
	return maps.Clone(registry.types)
}
