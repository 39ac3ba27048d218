package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// TypeNameOf returns the registered name of the concrete type, if doc is the stored form of an
// interface value: a map with the keys TypeKey and ValueKey. Otherwise it returns "".
func TypeNameOf(doc any) string {
	m, _ := doc.(map[string]any)
	if len(m) != 2 {
		return ""
	}
	name, _ := m[TypeKey].(string)
	if _, ok := m[ValueKey]; !ok || TypeOfName(name) == nil {
		return ""
	}
	return name
}

// variantPath returns the element of a field path that stands for a value of the type registered
// under name. It is the name in parentheses, such as "(fireball)".
func variantPath(name string) string { return "(" + name + ")" }

// VariantOfPath returns the name of a registered type if path, a Change.Path, refers to the type
// itself and not to one of its fields. For "(fireball)" it returns "fireball".
func VariantOfPath(path string) (name string, ok bool) {
	if !strings.HasPrefix(path, "(") || !strings.HasSuffix(path, ")") {
		return "", false
	}
	return path[1 : len(path)-1], true
}

// unregisteredError returns the error for an interface with methods that holds a value of the
// unregistered type t.
func unregisteredError(t reflect.Type) error {
	other := reflect.PointerTo(t)
	if t.Kind() == reflect.Pointer {
		other = t.Elem()
	}
	if _, ok := NameOfType(other); ok {
		return fmt.Errorf("holds a %v, but only %v is registered: store a %[2]v, or call savepoint.RegisterType for %[1]v too", t, other)
	}
	return fmt.Errorf("holds a %v, which is not registered: call savepoint.RegisterType for it before Register", t)
}

// checkVariant returns an error if values of the registered type t cannot be stored.
func checkVariant(t reflect.Type) error {
	if problems := problemsInAny(t); len(problems) > 0 {
		return fmt.Errorf("holds a %v, which cannot be stored: %s", t, problems[0])
	}
	return nil
}

// iface appends the value at x, whose type is an interface with methods. The concrete type must be
// registered.
func (w *writer) iface(b []byte, p *plan, x slot) []byte {
	v := p.value(x).Interface()
	if v == nil {
		return append(b, 0xc0)
	}
	t := reflect.TypeOf(v)
	name, ok := NameOfType(t)
	if !ok {
		w.err = fmt.Errorf("the interface %w", unregisteredError(t))
		return b
	}
	return w.variant(b, name, v)
}

// variant appends v in the stored form of an interface value: a map with the registered name of v's
// type under TypeKey, and v under ValueKey.
func (w *writer) variant(b []byte, name string, v any) []byte {
	p := planOf(reflect.TypeOf(v))
	if err := checkVariant(p.typ); err != nil {
		w.err = fmt.Errorf("the interface %w", err)
		return b
	}
	if w.enter() {
		b = appendText(appendText(appendCount(b, 2, 0x80), TypeKey), name)
		b = w.boxed(appendText(b, ValueKey), p, v)
		if w.err != nil {
			w.under(".%s", variantPath(name))
		}
	}
	w.depth--
	return b
}

// A tagged describes the stored form of an interface value, which is a map with the registered name
// of the concrete type under TypeKey and the concrete value under ValueKey.
type tagged struct {
	name  string
	value int // the index of the concrete value
	end   int // the index after the map
}

// readTagged parses the value at b[i] as the stored form of an interface value. ok is false unless
// the value is a map with exactly the keys TypeKey and ValueKey, and TypeKey holds a string. Scan
// must have accepted b.
func readTagged(b []byte, i int) (t tagged, ok bool) {
	n, i, ok := readCount(b, i, mapping)
	if !ok || n != 2 {
		return t, false
	}
	named := false
	for range 2 {
		key, next, _ := readText(b, i)
		switch {
		case string(key) == TypeKey && !named:
			name, _, ok := readText(b, next)
			if !ok {
				return t, false
			}
			t.name, named = string(name), true
		case string(key) == ValueKey && t.value == 0:
			t.value = next
		default:
			return t, false
		}
		i = skip(b, next)
	}
	t.end = i
	return t, true
}

// iface decodes the value at r.b[i] into x, whose type is an interface with methods. It returns the
// index after the value.
func (r *reader) iface(p *plan, i int, x slot) (int, *ShapeError) {
	if r.b[i] == 0xc0 {
		return i + 1, nil
	}
	tag, ok := readTagged(r.b, i)
	if !ok {
		err := misfit(r.b, i, p.typ)
		err.Why += fmt.Sprintf(", which is stored as a map with the keys %q and %q", TypeKey, ValueKey)
		return i, err
	}
	t := TypeOfName(tag.name)
	switch {
	case t != nil && t.Implements(p.typ):
	case r.drop != nil && r.drop(variantPath(tag.name)):
		return tag.end, nil
	case t == nil:
		return i, &ShapeError{Why: fmt.Sprintf("the stored type %.80q is not registered: call savepoint.RegisterType for it before Register", tag.name)}
	default:
		return i, &ShapeError{Why: fmt.Sprintf("the stored type %q is registered as %v, which does not implement %v: register a type that does", tag.name, t, p.typ)}
	}
	v, err := r.variant(t, tag)
	if err != nil {
		return i, err
	}
	p.value(x).Set(v)
	return tag.end, nil
}

// variant decodes the concrete value that tag locates into a new value of type t.
func (r *reader) variant(t reflect.Type, tag tagged) (reflect.Value, *ShapeError) {
	// The path that is passed to Decoder.Drop starts at the registered type, regardless of where
	// the value is nested.
	in := reader{b: r.b, exts: r.exts, drop: r.drop, typed: r.typed}
	if r.drop != nil {
		in.open = []openField{{name: variantPath(tag.name)}}
	}
	v := reflect.New(t)
	if _, err := in.read(planOf(t), tag.value, target(v)); err != nil {
		return v, err.under(".%s", variantPath(tag.name))
	}
	return v.Elem(), nil
}

// variant reads the map that starts at b[at] as a value of a registered type. If it is an ordinary
// map, ok is false and nothing is read.
func (p *parser) variant(at int) (_ any, ok bool, _ error) {
	tag, ok := readTagged(p.b, at)
	if !ok {
		return nil, false, nil
	}
	t := typeInAny(tag.name)
	if t == nil {
		return nil, false, nil
	}
	r := reader{b: p.b, exts: extensions{armed: p.armed}, drop: p.drop, typed: true}
	v, err := r.variant(t, tag)
	if err != nil {
		return nil, true, err
	}
	p.i = tag.end
	return v.Interface(), true, nil
}

// untagged makes a second attempt after the value at r.b[i] could not be decoded into p's type.
// failed is the error of the first attempt.
//
// If the value is the stored form of an interface value, and its concrete type is p's type,
// untagged decodes the concrete value into x. A migration produces this form when it puts a value
// of a registered type into a document. For any other value, untagged returns failed.
func (r *reader) untagged(p *plan, i int, x slot, failed *ShapeError) (int, *ShapeError) {
	tag, ok := readTagged(r.b, i)
	// The first attempt must have stopped before the concrete value. Otherwise nested values would
	// be read an exponential number of times.
	if !ok || skip(r.b, tag.value) != tag.end || mapsToInterfaces(p) {
		return i, failed
	}
	types := []reflect.Type{p.typ, reflect.PointerTo(p.typ)}
	if p.op == opPointer {
		types[1] = p.typ.Elem()
	}
	if !slices.Contains(types, TypeOfName(tag.name)) {
		return i, failed
	}
	x.clear(p.typ)
	_, err := r.read(p, tag.value, x)
	return tag.end, err
}

// mapsToInterfaces reports whether p is a map, or a pointer to one, whose values hold interfaces.
func mapsToInterfaces(p *plan) bool {
	if p.op == opPointer {
		p = p.elem
	}
	return p.typ.Kind() == reflect.Map && planOf(p.typ).holdsAny
}

// normalizeAny converts v, the value in an any, to a document. A value of a registered type keeps
// the name of its type.
func normalizeAny(v any, depth int) (any, error) {
	if _, ok := nameInAny(reflect.TypeOf(v)); ok {
		held := v // Only this copy escapes to the heap.
		return throughBytes(&held, depth)
	}
	return normalize(v, depth)
}

// normalizeInterface converts the interface value v to a document that includes the name of the
// concrete type. It is for interfaces that have methods or hold a registered type.
func normalizeInterface(v reflect.Value, depth int) (any, error) {
	ptr := reflect.New(v.Type())
	ptr.Elem().Set(v)
	return throughBytes(ptr.Interface(), depth)
}

// memoryOfVariant estimates how many bytes of memory the value in an interface uses, from the size
// of its encoding. It does not traverse the value, because a type with its own encoding methods may
// contain a pointer cycle, and the traversal would never end.
func memoryOfVariant(v any) int64 {
	t := reflect.TypeOf(v)
	if _, ok := NameOfType(t); !ok {
		return 8
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	size := Allocated(int64(t.Size()))
	if !isFlat(t) {
		b, _ := Marshal(v) // A value that cannot be encoded counts with its own size.
		size += int64(len(b))
	}
	return size
}
