package savepoint

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// RegisterType lets interface values in states and events hold the concrete type of prototype,
// which may be a value or a pointer. The name is stored with each such value, so it must not change.
//
// Call it before [Register], usually from an init function. As with encoding/gob, the registration
// applies to the whole process, and RegisterType panics if the name or the type is already
// registered differently.
func RegisterType(name string, prototype any) {
	if err := codec.RegisterType(name, reflect.TypeOf(prototype)); err != nil {
		panic(fmt.Sprintf("savepoint: RegisterType(%q, %T): %v", name, prototype, err))
	}
}
