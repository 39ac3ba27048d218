package keep

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/codec/graph"
)

// A Conversion tells a [Kind] how to store a type that cannot be stored as it is. [Convert] creates
// one.
type Conversion struct{ conversionSlot }

type conversionSlot = unexported.Slot[graph.Conversion]

// Convert returns a Conversion that stores each value of type T as a value of the plain type P. It
// works for any type, including an interface, a function or a channel. P follows the same rules as
// the fields of a game, so it may point to your players.
//
// Only P is stored, so include everything that your rules depend on. A library's own notation may
// omit something, and no save can notice that. For a library's game, try Kind.Packages first.
// "Types of other libraries" in docs/ADOPTING.md shows how to test that a conversion loses nothing.
//
// The conversion applies wherever T occurs: in fields, slices and maps, behind pointers, and in
// interfaces, for which T need not be registered. A pointer, map or channel that is shared is
// converted once, and is shared again after a load. A nil T stays nil, and is not converted, except
// for a slice. If T is a pointer type, the conversion also applies to a value of its element type,
// which is then copied from the result of from.
//
// to runs at each save, with the game locked, and must not modify its argument. Give equal values
// the same result, for example by sorting what comes from a map, or every save stores a change.
// For the same reason, return slices and not newly linked nodes.
//
// from runs at each load, when the values that its argument points to are complete. There are two
// exceptions:
//
//   - If the argument points to the game itself, the game's other converted fields may not be set
//     yet.
//   - A reference that leads back to the value being converted is nil until from has returned. It
//     is then set in the argument, but not in any copy that from has made.
func Convert[T, P any](to func(T) (P, error), from func(P) (T, error)) Conversion {
	conv := graph.Conversion{Type: reflect.TypeFor[T](), Plain: reflect.TypeFor[P]()}
	if to != nil && from != nil {
		conv.To = func(value, plain any) (err error) {
			*plain.(*P), err = to(*value.(*T))
			return err
		}
		conv.From = func(value, plain any) (err error) {
			*value.(*T), err = from(*plain.(*P))
			return err
		}
	}
	var c Conversion
	unexported.Set(&c.conversionSlot, conv)
	return c
}

// graphConversions returns the valid conversions, and the problems of the others.
func graphConversions(list []Conversion) (valid []graph.Conversion, problems []string) {
	seen := map[reflect.Type]bool{}
	for i, c := range list {
		conv, problem := unexported.Get[graph.Conversion](c), ""
		switch t := conv.Type; {
		case conv.To == nil:
			problem = "lacks its functions: create it with keep.Convert, and pass two functions"
		case seen[t]:
			problem = fmt.Sprintf("converts %v again: list each type once", t)
		case t == conv.Plain || t == reflect.PointerTo(conv.Plain) || reflect.PointerTo(t) == conv.Plain:
			problem = fmt.Sprintf("converts %v to itself: declare a plain type for the result", t)
		case t.PkgPath() == "" && t.Name() != "" && t.Kind() <= reflect.Float64 && t.Kind() != reflect.Uintptr, t == reflect.TypeFor[string](), t == reflect.TypeFor[any]():
			problem = fmt.Sprintf("converts %v, which is stored as it is: declare a type of your own for the values to convert", t)
		default:
			valid, seen[t] = append(valid, conv), true
			continue
		}
		problems = append(problems, fmt.Sprintf("Conversions[%d] %s", i, problem))
	}
	return valid, problems
}
