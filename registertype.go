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
// An interface with methods can hold only registered types. In an any, a value of a registered type
// keeps its type, and other values are converted as docs/STATES.md describes. [Register] checks
// registered types as it checks the state: it reports a field or a registration that the database
// has and your program no longer has.
//
// Call it before [Register], usually from an init function. As with encoding/gob, the registration
// applies to the whole process, and RegisterType panics if the name or the type is already
// registered differently.
func RegisterType(name string, prototype any) {
	if err := codec.RegisterType(name, reflect.TypeOf(prototype)); err != nil {
		panic(fmt.Sprintf("savepoint: RegisterType(%q, %T): %v", name, prototype, err))
	}
}
