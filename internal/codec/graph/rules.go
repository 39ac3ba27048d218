package graph

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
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
	skip        map[string]bool
	own         []string // prefixes of the import paths of the application, and openPackages
	packages    []string // prefixes of the import paths whose unexported fields are stored
	conversions map[reflect.Type]*Conversion
	named       []reflect.Type        // the types that are registered, converted or external
	badKeys     map[reflect.Type]bool // see Codec.rejectKeys
	unforced    map[string]string     // the fields that cannot be stored despite their tags, and why
}

func newRules(root reflect.Type, o Options) rules {
	r := rules{skip: map[string]bool{}, own: slices.Concat(openPackages, ownModules(root.PkgPath())),
		conversions: map[reflect.Type]*Conversion{}, unforced: map[string]string{}, badKeys: map[reflect.Type]bool{}}
	r.packages = slices.Concat(o.Packages, r.own)
	for _, name := range o.Skip {
		r.skip[name] = true
	}
	for i, c := range o.Conversions {
		r.conversions[c.Type], r.named = &o.Conversions[i], append(r.named, c.Type)
	}
	r.named = slices.AppendSeq(r.named, maps.Values(codec.RegisteredTypes()))
	for _, v := range o.External {
		if v != nil {
			r.named = append(r.named, reflect.TypeOf(v))
		}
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
func (r rules) foreign(pkg string) bool { return outside(pkg, r.packages) }

// other reports whether pkg belongs to another module, even if Options.Packages lists it.
func (r rules) other(pkg string) bool { return outside(pkg, r.own) }

func outside(pkg string, prefixes []string) bool {
	return pkg != "" && !slices.ContainsFunc(prefixes, func(prefix string) bool { return within(pkg, prefix) })
}

// hidden reports whether f is an unexported field of a foreign package.
func (r rules) hidden(f reflect.StructField) bool { return !f.IsExported() && r.foreign(f.PkgPath) }

func hiddenProblem(t reflect.Type, pkg string) string {
	if strings.HasPrefix(pkg, "google.golang.org/protobuf/") {
		return protobufProblem
	}
	return hiddenFields(t, pkg, t)
}

// hiddenFields describes t, which has unexported fields of the foreign package pkg. outer is the
// type that the application could convert: t, or one that contains it.
func hiddenFields(t reflect.Type, pkg string, outer reflect.Type) string {
	return fmt.Sprintf("is a %v, whose unexported fields belong to another module: %s", t, storeAdvice(pkg, outer))
}

const protobufProblem = `is part of a protobuf message; add the import _ "github.com/liap-tui/savepoint/protobuf"`

// encodesItself reports whether t is stored as a single value, not field by field. That is the case
// if t has an adapter, or if t is declared outside the application and has encoding methods.
// Encoding methods that the application declares do not count, because they are often written for
// clients and omit what clients must not see.
func (r rules) encodesItself(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct, reflect.Array, reflect.Slice:
		return codec.AdapterOf(t) != nil || ((r.foreign(t.PkgPath()) || t.PkgPath() == "math/rand/v2") && codec.OpaqueOf(t) != nil)
	}
	return false
}

// The reasons for which a field is skipped by its type.
const (
	reasonChannel    = "channel"
	reasonFunction   = "function"
	reasonLock       = "lock"
	reasonTimer      = "timer"
	reasonContext    = "context"
	reasonLogger     = "logger"
	reasonConnection = "connection"
)

// partsOf yields t, and then its element type or pointer target, and so on. For a set it continues
// with the key. Any other map with transient keys would lose its values, so Problems reports it.
func partsOf(t reflect.Type) iter.Seq[reflect.Type] {
	return func(yield func(reflect.Type) bool) {
		for range 16 { // A type such as "type list []list" has no last element type.
			switch k := t.Kind(); {
			case !yield(t):
				return
			case isSet(t):
				t = t.Key()
			case k == reflect.Map, k == reflect.Pointer, k == reflect.Slice, k == reflect.Array:
				t = t.Elem()
			default:
				return
			}
		}
	}
}

func lastPartOf(t reflect.Type) (last reflect.Type) {
	for last = range partsOf(t) {
	}
	return last
}

func isSet(t reflect.Type) bool {
	return t.Kind() == reflect.Map && (t.Elem().Size() == 0 || t.Elem().Kind() == reflect.Bool)
}

// transient returns a word that describes t, such as "channel" or "lock", if values of t normally
// make no sense after a restart. A field of such a type is skipped, unless it is optional or has a
// tag. For all other types it returns "".
func (r rules) transient(t reflect.Type) string {
	for t := range partsOf(t) {
		if r.conversionOf(t) != nil || (t.Kind() == reflect.Pointer && r.conversions[t.Elem()] != nil) {
			break
		}
		if what := r.transientValue(t); what != "" {
			return what
		}
	}
	return ""
}

func (r rules) transientValue(t reflect.Type) string {
	pkg, name := t.PkgPath(), typeName(t)
	implements := func(i reflect.Type) bool { return t.Implements(i) || reflect.PointerTo(t).Implements(i) }
	switch {
	case t.Kind() == reflect.Chan:
		return reasonChannel
	case t.Kind() == reflect.Func:
		return reasonFunction
	case pkg == "sync" && name != "Map", pkg == "sync/atomic" && name == "noCopy", within(pkg, "golang.org/x/sync"):
		return reasonLock
	case pkg == "time" && (name == "Timer" || name == "Ticker"):
		return reasonTimer
	case t.Kind() == reflect.Interface && t.Implements(reflect.TypeFor[context.Context]()):
		return reasonContext
	case t.Kind() == reflect.Interface && t.Implements(reflect.TypeFor[io.Closer]()):
		return reasonConnection
	case !r.foreign(pkg):
	case strings.HasSuffix(name, "Logger"), logs(t):
		return reasonLogger
	case name == "Conn" || (pkg == "io" && t.Kind() == reflect.Interface) || (pkg == "net/http" && (name == "ResponseWriter" || name == "Flusher")),
		implements(reflect.TypeFor[io.Closer]()):
		return reasonConnection
	}
	return ""
}

// logs reports whether t is a struct with unexported fields and the methods of a logger, such as
// logrus.Entry.
func logs(t reflect.Type) bool {
	type logger interface {
		Debug(...any)
		Info(...any)
		Warn(...any)
		Error(...any)
	}
	return t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(reflect.TypeFor[logger]()) &&
		slices.ContainsFunc(slices.Collect(t.Fields()), func(f reflect.StructField) bool { return !f.IsExported() })
}

// revive initializes the skipped field at a if it is nil and has an obvious initial value. A map
// becomes an empty map, and a pointer to a type such as sync.Mutex points to a new zero value.
func revive(t reflect.Type, a address) {
	switch {
	case t.Kind() == reflect.Map && at[address](a).isNil():
		a.value(t).Set(reflect.MakeMap(t))
	case t.Kind() == reflect.Pointer && t.Elem().PkgPath() == "sync" && t.Elem() != condType && at[address](a).isNil():
		a.value(t).Set(reflect.New(t.Elem()))
	}
}
