package codec

import (
	"bytes"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"time"
)

// A compareRule describes how FirstDifference compares the values of one type.
type compareRule struct {
	ignored bool                // the type holds no data
	opaque  bool                // only equal is consulted, not the structure
	equal   func(a, b any) bool // takes two pointers; nil if only the structure counts

	elem, key *compareRule
	fields    []compareField
	bytes     bool // a slice or array of bytes
	plainKeys bool // a map whose keys are equivalent only if they are ==
}

// A compareField is a struct field that takes part in the comparison.
type compareField struct {
	index int
	step  string // ".Name"
	lazy  bool   // an unexported pointer or map, which decoding may initialize
	rule  *compareRule
}

// equivalent reports whether r.equal considers a and b equal. It returns false if r.equal panics.
func (r *compareRule) equivalent(a, b reflect.Value) (same bool) {
	defer func() { _ = recover() }()
	return r.equal(accessible(a).Addr().Interface(), accessible(b).Addr().Interface())
}

var compareRules sync.Map // reflect.Type -> *compareRule

func ruleOf(t reflect.Type) *compareRule {
	r, ok := compareRules.Load(t)
	if !ok {
		r, _ = compareRules.LoadOrStore(t, ruleBuilder{}.of(t))
	}
	return r.(*compareRule)
}

// A ruleBuilder builds the rules of a type and of the types that it contains.
type ruleBuilder map[reflect.Type]*compareRule

func (all ruleBuilder) of(t reflect.Type) *compareRule {
	if r := all[t]; r != nil {
		return r
	}
	r := &compareRule{ignored: holdsNoData(t), equal: opaqueEqual(t)}
	all[t] = r
	r.opaque = r.equal != nil
	if r.opaque || r.ignored {
		return r
	}
	r.equal = equalMethod(t)
	switch t.Kind() {
	case reflect.Pointer:
		r.elem = all.of(t.Elem())
		r.ignored = r.elem.ignored
	case reflect.Slice, reflect.Array:
		r.elem, r.bytes = all.of(t.Elem()), t.Elem().Kind() == reflect.Uint8
		r.ignored = r.elem.ignored
	case reflect.Map:
		r.key, r.elem = all.of(t.Key()), all.of(t.Elem())
		k := t.Key().Kind()
		r.plainKeys = k == reflect.String || k <= reflect.Uintptr
		r.ignored = r.elem.ignored
	case reflect.Struct:
		for f := range t.Fields() {
			if isTransient(t, f) {
				continue
			}
			k := f.Type.Kind()
			lazy := !f.IsExported() && (k == reflect.Pointer || k == reflect.Map)
			r.fields = append(r.fields, compareField{f.Index[0], "." + f.Name, lazy, all.of(f.Type)})
		}
	}
	return r
}

// qualifiedName identifies a type without importing its package.
func qualifiedName(t reflect.Type) string { return t.PkgPath() + "." + t.Name() }

// holdsNoData reports whether values of t belong to the running process and are never encoded.
func holdsNoData(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return true
	}
	switch qualifiedName(t) {
	case "time.Timer", "time.Ticker", "context.Context", "log.Logger", "log/slog.Logger",
		"google.golang.org/protobuf/internal/impl.MessageState":
		return true
	}
	return t.PkgPath() == "sync" && t.Name() != "Map"
}

// cacheName matches the names of fields that hold derived data, such as cachedSum or sizeCache.
var cacheName = regexp.MustCompile(
	`(^_?(cached?|memo|memoized|scratch|dirty)|Cached?|Memo|Memoized|Scratch|Dirty)($|[^a-z])`)

// derivedChessFields lists fields of the library notnil/chess and its forks that only cache what
// can be derived from the moves. They need not survive a round trip.
var derivedChessFields = map[string]bool{"Position.validMoves": true, "Move.number": true}

// isTransient reports whether field f of struct t is not expected to survive encoding.
func isTransient(t reflect.Type, f reflect.StructField) bool {
	switch {
	case f.Name == "_" || f.Tag.Get("msgpack") == "-" || f.Tag.Get("msg") == "-":
		return true
	case strings.HasPrefix(f.Name, "XXX_"):
		return true
	case f.IsExported():
		return false
	case derivedChessFields[t.Name()+"."+f.Name] && strings.Contains(t.PkgPath(), "/chess"):
		return true
	}
	return cacheName.MatchString(f.Name)
}

// opaqueEqual returns a function that compares two pointers to t, if t is a type whose fields are
// known to differ between equivalent values, such as time.Time. For any other type it returns nil.
func opaqueEqual(t reflect.Type) func(a, b any) bool {
	if adapter := AdapterOf(t); adapter != nil {
		return func(a, b any) bool {
			x, errX := adapter.ToDocument(a)
			y, errY := adapter.ToDocument(b)
			return errX == nil && errY == nil && Equal(x, y)
		}
	}
	switch qualifiedName(t) {
	case "time.Time":
		return func(a, b any) bool { return a.(*time.Time).Equal(*b.(*time.Time)) }
	case "time.Location", "net/url.URL":
		return func(a, b any) bool { return a.(fmt.Stringer).String() == b.(fmt.Stringer).String() }
	case "regexp.Regexp":
		return func(a, b any) bool {
			x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
			longest := x.FieldByName("longest") // The text of an expression omits it.
			return a.(*regexp.Regexp).String() == b.(*regexp.Regexp).String() &&
				(!longest.IsValid() || longest.Bool() == y.FieldByName("longest").Bool())
		}
	case "math/rand/v2.ChaCha8":
		return func(a, b any) bool {
			x, errX := a.(binaryMarshaler).MarshalBinary()
			y, errY := b.(binaryMarshaler).MarshalBinary()
			return errX == nil && errY == nil && bytes.Equal(x, y)
		}
	case "sync.Map":
		return func(a, b any) bool {
			_, differs := FirstDifference(entriesOf(a.(*sync.Map)), entriesOf(b.(*sync.Map)))
			return !differs
		}
	}
	return nil
}

func entriesOf(m *sync.Map) reflect.Value {
	entries := map[any]any{}
	for key, value := range m.Range {
		entries[key] = value
	}
	return reflect.ValueOf(entries)
}

// equalMethod returns a comparison that calls the Equal, Equals or Cmp method of t, or nil if t has
// none. Cmp is used only for numbers, which are recognized by their Sign method, because Cmp on
// other types need not mean equality. For example, the Cmp method of a playing card may ignore its
// suit.
//
// The method names are constants so that the linker can still remove unused methods.
func equalMethod(t reflect.Type) func(a, b any) bool {
	ptr := reflect.PointerTo(t)
	if m, ok := ptr.MethodByName("Equal"); ok && compares(m, t, reflect.Bool) {
		return func(a, b any) bool { return callWith(m, a, b).Bool() }
	}
	if m, ok := ptr.MethodByName("Equals"); ok && compares(m, t, reflect.Bool) {
		return func(a, b any) bool { return callWith(m, a, b).Bool() }
	}
	if _, number := ptr.MethodByName("Sign"); number {
		if m, ok := ptr.MethodByName("Cmp"); ok && compares(m, t, reflect.Int) {
			return func(a, b any) bool { return callWith(m, a, b).Int() == 0 }
		}
	}
	return nil
}

// compares reports whether the method m can compare two values of type t: it must take another t,
// and return one value of the kind result.
//
// A method that is promoted from an embedded field must not qualify, because it ignores the other
// fields. Such a method usually has a parameter of the wrong type. If the parameter is an any,
// compares accepts the method only if t has no embedded fields.
func compares(m reflect.Method, t reflect.Type, result reflect.Kind) bool {
	if m.Type.NumIn() != 2 || m.Type.NumOut() != 1 || m.Type.Out(0).Kind() != result {
		return false
	}
	in := m.Type.In(1)
	return in == t || in == reflect.PointerTo(t) || (in == anyType && !hasEmbedded(t))
}

func hasEmbedded(t reflect.Type) bool {
	if t.Kind() == reflect.Struct {
		for f := range t.Fields() {
			if f.Anonymous {
				return true
			}
		}
	}
	return false
}

// callWith calls method m of the pointer a with b, or with what b points to.
func callWith(m reflect.Method, a, b any) reflect.Value {
	other := reflect.ValueOf(b)
	if m.Type.In(1) == other.Type().Elem() {
		other = other.Elem()
	}
	return m.Func.Call([]reflect.Value{reflect.ValueOf(a), other})[0]
}
