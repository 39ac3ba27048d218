package keep

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestKind_EveryFieldReachesAnyKind sets one field of a Kind at a time, and looks for it in the
// anyKind. A field that erase omits would be ignored without any error.
func TestKind_EveryFieldReachesAnyKind(t *testing.T) {
	type game struct{ Score int }
	for field := range reflect.TypeFor[Kind[game]]().Fields() {
		t.Run(field.Name, func(t *testing.T) {
			var kind Kind[game]
			erased := func() reflect.Value { return reflect.ValueOf(kind.erase()).Elem().FieldByName(field.Name) }
			require.True(t, erased().IsValid(), "add the field to anyKind")
			require.True(t, erased().IsZero(), "a field that is not set must stay zero")

			given := reflect.ValueOf(&kind).Elem().FieldByIndex(field.Index)
			if field.Type.Kind() != reflect.Func {
				setNonZero(t, given)
				assert.Equal(t, given.Interface(), erased().Interface(), "copy the field in Kind.erase")
				return
			}

			called := false
			given.Set(reflect.MakeFunc(field.Type, func([]reflect.Value) (results []reflect.Value) {
				called = true
				for out := range field.Type.Outs() {
					results = append(results, reflect.Zero(out))
				}
				return results
			}))
			require.False(t, erased().IsNil(), "wrap the function in Kind.erase")
			callWithGame(erased(), new(game))
			assert.True(t, called, "the wrapper must call the function")
		})
	}
}

// setNonZero sets v to some value other than the zero value of its type.
func setNonZero(t *testing.T, v reflect.Value) {
	switch {
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("set")
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case v.Kind() == reflect.Struct:
		setNonZero(t, v.Field(0))
	default:
		t.Fatalf("add a case for %v to setNonZero", v.Type())
	}
}

// callWithGame calls fn with game for each parameter of type any, and zero for the others.
func callWithGame(fn reflect.Value, game any) {
	var args []reflect.Value
	for in := range fn.Type().Ins() {
		if in == reflect.TypeFor[any]() {
			args = append(args, reflect.ValueOf(game))
		} else {
			args = append(args, reflect.Zero(in))
		}
	}
	fn.Call(args)
}
