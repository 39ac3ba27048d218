package savepoint

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

func init() { codec.DocumentsOnly[reflect.TypeFor[Doc]()] = true }

// RegisterType lets interface values in states and events hold the concrete type of prototype,
// which may be a value or a pointer: T and *T are different types. The name is stored with each
// such value, so it must not change.
//
// An interface with methods can hold only registered types. A field of type any can hold other
// types too, but only a registered type is sure to be read back as the same type; docs/STATES.md
// describes how other values are converted. [Register] checks the registered types for lost data,
// as it checks the state: it fails if the database has stored a type that is no longer registered,
// or a field that the type no longer has.
//
// Call RegisterType before [Register], usually from an init function. As with encoding/gob, the
// registration applies to the whole process, and RegisterType panics if the name or the type is
// already registered differently.
func RegisterType(name string, prototype any) {
	if err := codec.RegisterType(name, reflect.TypeOf(prototype)); err != nil {
		panic(fmt.Sprintf("savepoint: RegisterType(%q, %T): %v", name, prototype, err))
	}
}
