package graph

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	randv2 "math/rand/v2"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

var (
	anyType     = reflect.TypeFor[any]()
	byteType    = reflect.TypeFor[byte]()
	timeType    = reflect.TypeFor[time.Time]()
	rawJSONType = reflect.TypeFor[json.RawMessage]()
	syncMapType = reflect.TypeFor[sync.Map]()
)

// builtinTypes are the types that an interface may hold without being registered.
var builtinTypes = func() (types []reflect.Type) {
	for _, v := range []any{
		false, "", 0, int8(0), int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), uint64(0),
		float32(0), float64(0), time.Time{}, time.Duration(0), json.Number(""), json.RawMessage(nil), struct{}{},
		[]any(nil), []byte(nil), []string(nil), []int(nil), []float64(nil), []bool(nil),
		map[string]any(nil), map[string]string(nil), map[string]int(nil), map[string]float64(nil), map[string]bool(nil),
		rand.NewSource(0), new(randv2.PCG), new(randv2.ChaCha8),
	} {
		types = append(types, reflect.TypeOf(v))
	}
	return types
}()

// builtinName returns the name under which a builtin type is stored.
func builtinName(t reflect.Type) string {
	if t == rawJSONType { // It is an alias in some versions of Go.
		return "json.RawMessage"
	}
	return strings.ReplaceAll(t.String(), "interface {}", "any")
}

// openPackages are the standard library packages whose types can be stored field by field, because
// their unexported fields are plain data.
var openPackages = []string{"container/list", "container/ring", "math/rand", "bytes", "strings"}

// rules decide which fields are skipped, and which types are stored field by field.
type rules struct {
	skip     map[string]bool
	packages []string // prefixes of the import paths whose unexported fields are stored
}

func newRules(root reflect.Type, o Options) rules {
	r := rules{skip: map[string]bool{}, packages: slices.Concat(o.Packages, openPackages, ownModules(root.PkgPath()))}
	for _, name := range o.Skip {
		r.skip[name] = true
	}
	return r
}

// ownModules returns the import path prefixes that count as the application's own code. They
// include the main module and the module that contains the package pkg.
func ownModules(pkg string) []string {
	pkg = strings.TrimSuffix(pkg, "_test")
	own, module := []string{"main", pkg}, ""
	if info, ok := debug.ReadBuildInfo(); ok {
		own = append(own, info.Main.Path)
		for _, m := range append(slices.Clip(info.Deps), &info.Main) {
			// "go run main.go" lists the module of the file among its dependencies.
			if info.Main.Path == "" && m.Version == "(devel)" && m.Replace == nil {
				own = append(own, m.Path)
			}
			if within(pkg, m.Path) && len(m.Path) > len(module) {
				module = m.Path
			}
		}
	}
	return append(own, module)
}

// within reports whether the import path pkg equals prefix or is a package below it.
func within(pkg, prefix string) bool {
	rest, ok := strings.CutPrefix(strings.TrimSuffix(pkg, "_test"), prefix)
	return ok && prefix != "" && (rest == "" || rest[0] == '/')
}

// foreign reports whether pkg is outside the packages whose unexported fields may be stored. Those
// are the application's own packages, Options.Packages and openPackages.
func (r rules) foreign(pkg string) bool {
	return pkg != "" && !slices.ContainsFunc(r.packages, func(prefix string) bool { return within(pkg, prefix) })
}

// hidden reports whether f is an unexported field of a foreign package.
func (r rules) hidden(f reflect.StructField) bool { return !f.IsExported() && r.foreign(f.PkgPath) }

func hiddenProblem(t reflect.Type, pkg string) string {
	if strings.HasPrefix(pkg, "google.golang.org/protobuf/") {
		return protobufProblem
	}
	return fmt.Sprintf("is a %v, whose unexported fields belong to another module; if they are plain data, list %q in Kind.Packages", t, pkg)
}

const protobufProblem = `is part of a protobuf message; add the import _ "github.com/liap-tui/savepoint/protobuf"`

// encodesItself reports whether t is stored as a single value, not field by field. That is the case
// if t has an adapter, or if t is declared outside the application and has encoding methods.
// Encoding methods that the application declares do not count, because they are often written for
// clients and omit what clients must not see.
func (r rules) encodesItself(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct, reflect.Array, reflect.Slice:
		return codec.AdapterOf(t) != nil || (r.foreign(t.PkgPath()) || t.PkgPath() == "math/rand/v2") && codec.OpaqueOf(t) != nil
	}
	return false
}

// transient returns a word that describes t, such as "channel" or "lock", if values of t make no
// sense after a restart. Fields of such types are skipped. For all other types it returns "".
func (r rules) transient(t reflect.Type) string {
	for range 16 { // A type such as "type list []list" has no last element type.
		if what := r.transientValue(t); what != "" {
			return what
		}
		switch t.Kind() {
		case reflect.Map:
			// A map with transient keys is skipped only if it is a set. Any other map would lose
			// its values, so Problems reports it instead.
			if e := t.Elem(); e.Size() == 0 || e.Kind() == reflect.Bool {
				t = t.Key()
				continue
			}
		case reflect.Pointer, reflect.Slice, reflect.Array:
		default:
			return ""
		}
		t = t.Elem()
	}
	return ""
}

func (r rules) transientValue(t reflect.Type) string {
	pkg, name := t.PkgPath(), typeName(t)
	implements := func(i reflect.Type) bool { return t.Implements(i) || reflect.PointerTo(t).Implements(i) }
	switch {
	case t.Kind() == reflect.Chan:
		return "channel"
	case t.Kind() == reflect.Func:
		return "function"
	case pkg == "sync" && name != "Map", pkg == "sync/atomic" && name == "noCopy", within(pkg, "golang.org/x/sync"):
		return "lock"
	case pkg == "time" && (name == "Timer" || name == "Ticker"):
		return "timer"
	case t.Kind() == reflect.Interface && t.Implements(reflect.TypeFor[context.Context]()):
		return "context"
	case t.Kind() == reflect.Interface && t.Implements(reflect.TypeFor[io.Closer]()):
		return "connection"
	case !r.foreign(pkg):
	case strings.HasSuffix(name, "Logger"):
		return "logger"
	case name == "Conn" || pkg == "io" && t.Kind() == reflect.Interface || pkg == "net/http" && (name == "ResponseWriter" || name == "Flusher"),
		implements(reflect.TypeFor[io.Closer]()):
		return "connection"
	}
	return ""
}

// revive initializes the skipped field at a if it is nil and has an obvious initial value. A map
// becomes an empty map, and a pointer to a type such as sync.Mutex points to a new zero value.
func revive(f *field, a address) {
	switch t := f.typ; {
	case t.Kind() == reflect.Map && at[address](a).isNil():
		a.value(t).Set(reflect.MakeMap(t))
	case t.Kind() == reflect.Pointer && t.Elem().PkgPath() == "sync" && t.Elem().Name() != "Cond" && at[address](a).isNil():
		a.value(t).Set(reflect.New(t.Elem()))
	}
}
