package savepoint

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/keystore"
)

// The compiler does not check a struct that is converted field by field. So:
//
//  1. Both declarations have the same fields.
//  2. A field that is set arrives in the field of the same name.
//  3. All other fields stay zero. In particular, a nil function is not wrapped.
func TestConvert_CopiesEveryField(t *testing.T) {
	checkConversion(t, func(o Options) config.Options { return *o.internal() })
	checkConversion(t, func(o config.Options) Options { return *publicOptions(&o) })
	checkConversion(t, Hooks.internal)
	checkConversion(t, publicHooks)
	checkConversion(t, Migration.internal)
	checkConversion(t, RecoverOptions.internal)
	checkConversion(t, Point.internal)
}

func TestKindSpec_CopiesEverySetting(t *testing.T) {
	derived := setFields(*kindSpec(new(Kind[int])))
	for f := range reflect.TypeFor[Kind[int]]().Fields() {
		if f.Type.Kind() == reflect.Func || f.Name == "Events" { // These are not copied.
			continue
		}
		spec := kindSpec(new(withField[Kind[int]](t, f)))
		assert.ElementsMatch(t, append([]string{nameOf(f)}, derived...), setFields(*spec))
	}
}

func checkConversion[From, To any](t *testing.T, convert func(From) To) {
	from, to := reflect.TypeFor[From](), reflect.TypeFor[To]()
	t.Run(from.String(), func(t *testing.T) {
		assert.Equal(t, from.NumField(), to.NumField(), "number of fields in %v", to)
		for f := range from.Fields() {
			assert.Equal(t, []string{nameOf(f)}, setFields(convert(withField[From](t, f))))
		}
	})
}

// nameOf ignores case, because only one of two declarations may export a field.
func nameOf(f reflect.StructField) string { return strings.ToLower(f.Name) }

// setFields returns the names of a struct's nonzero fields.
func setFields(s any) (names []string) {
	for f, v := range reflect.ValueOf(s).Fields() {
		if !v.IsZero() {
			names = append(names, nameOf(f))
		}
	}
	return names
}

// withField returns a T in which only the field f is not zero.
func withField[T any](t *testing.T, f reflect.StructField) (s T) {
	setNonzero(t, reflect.ValueOf(&s).Elem().FieldByIndex(f.Index))
	return s
}

func setNonzero(t *testing.T, v reflect.Value) {
	typ := v.Type()
	v = reflect.NewAt(typ, v.Addr().UnsafePointer()).Elem() // The field may be unexported.
	switch typ.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Struct:
		setNonzero(t, v.Field(0))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(typ, 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(typ))
	case reflect.Pointer:
		v.Set(reflect.New(typ.Elem()))
	case reflect.Func:
		v.Set(reflect.MakeFunc(typ, nil))
	case reflect.Interface:
		i := slices.IndexFunc(stubs, func(s any) bool { return reflect.TypeOf(s).Implements(typ) })
		require.NotEqual(t, -1, i, "add a %v to stubs", typ)
		v.Set(reflect.ValueOf(stubs[i]))
	default:
		v.Set(reflect.ValueOf(1).Convert(typ))
	}
}

// stubs has a value for each interface in Options.
var stubs = []any{
	struct{ archive.Archive }{},
	struct{ backup.Target }{},
	struct{ encryption.Keys }{},
	struct{ engine.Engine }{},
	struct{ keystore.Store }{},
}
