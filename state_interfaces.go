package savepoint

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

func init() { codec.DocumentsOnly[reflect.TypeFor[Doc]()] = true }

// RegisterType lets interface values in states and events hold the concrete type of prototype,
// which may be a value or a pointer: T and *T are different types. The name is stored with each
// such value, so it must not change. Migrations see the value as {"$type": name, "$value": value}.
//
// An interface with methods can hold only registered types. [Register] checks the registered types
// for lost data, as it checks the state: it fails if the database has stored a type that is no
// longer registered, or a field that the type no longer has. ConflictMerge merges two interface
// values only if they have the same type. Registrations do not apply inside types that have
// encoding methods, in a state of type Doc, or in the events of package document.
//
// A field of type any can hold other types too. It preserves nil, bool, int64, float64, string,
// time.Time (in UTC), []byte, []any, map[string]any and map[int64]any. Registering those or a
// predeclared type has no effect. Other values are converted, or are rejected at the write:
//
//   - Integers and durations become int64, or uint64 above math.MaxInt64. A float32 becomes a
//     float64, and a named string a string.
//   - Slices, arrays and maps become the types above, or a map[uint64]any if a key is above
//     math.MaxInt64. A nil one becomes nil, and an empty map[int64]any a map[string]any.
//   - A type with MarshalBinary or MarshalText becomes the bytes that the method returns.
//   - A struct, or a pointer to one, becomes a map[string]any, which is reported in the log and in
//     [DB.Health]. It is rejected if a field would be lost.
//   - A map of exactly "$type", with a registered name, and "$value" becomes a value of that type.
//
// With package keep, an any preserves registered types, nil, bools, strings, numbers, times,
// durations, []byte, json.Number, json.RawMessage, struct{}, and slices and string-keyed maps of
// any, bool, string, int and float64. A save with any other value fails.
//
// Call RegisterType before [Register], usually from an init function. As with encoding/gob, the
// registration applies to the whole process, and RegisterType panics if the name or the type is
// already registered differently.
func RegisterType(name string, prototype any) {
	if err := codec.RegisterType(name, reflect.TypeOf(prototype)); err != nil {
		panic(fmt.Sprintf("savepoint: RegisterType(%q, %T): %v", name, prototype, err))
	}
}
