package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// A ShapeError means that a value is well formed but does not fit the type that it is decoded into.
// Either the type has changed since the value was written, or the value was written for a different
// type. It never indicates corruption.
type ShapeError struct {
	// Path locates the mismatch within the decoded value, using stored field names:
	// `Players[2].Gold`, `Hands[3][0]`, `Scores[...]`. It is empty for the decoded value itself.
	Path string
	// Why describes the mismatch, as in "the stored number does not fit int8".
	Why string
	// Err is the error of a type that decodes itself, or nil.
	Err error
}

func (e *ShapeError) Error() string {
	if e.Path == "" {
		return e.Why
	}
	return e.Path + ": " + e.Why
}

// Unwrap returns Err.
func (e *ShapeError) Unwrap() error { return e.Err }

// A reader decodes one value, which has been scanned, into zeroed memory. A value that its type
// cannot hold is a ShapeError, and nil decodes as the zero value of any type.
type reader struct {
	b     []byte
	exts  extensions
	drop  func(path string) bool
	typed bool        // an any may hold registered types
	open  []openField // the fields being read, outermost first; tracked only if drop is set

	recent *RecentStrings // or nil
}

// readerMemory is what one reader passes on to the next.
type readerMemory struct {
	recent RecentStrings
	open   [16]openField
}

var readerMemories = sync.Pool{New: func() any { return new(readerMemory) }}

type openField struct {
	in   *plan
	name string
}

// read reads the value at b[i] into x, which is of the type of p. It returns the index after the
// value.
func (r *reader) read(p *plan, i int, x slot) (next int, err *ShapeError) {
	b := r.b
	var ok bool
	switch p.op {
	case opBool:
		if ok = b[i] == 0xc2 || b[i] == 0xc3; ok {
			*at[bool](x) = b[i] == 0xc3
		}
		next = i + 1
	case opText:
		var text []byte
		if text, next, ok = readText(b, i); ok {
			*at[string](x) = r.recent.clone(text)
		}
	case opFloat64:
		*at[float64](x), next, ok = readFloat(b, i, 53)
	case opFloat32:
		ok, next = r.float32(i, x)
	case opBytes:
		if ok = b[i] >= 0xc4 && b[i] <= 0xc6; ok {
			var body []byte
			body, next, _ = readCounted(b, i)
			p.value(x).SetBytes(append(make([]byte, 0, len(body)), body...))
		}
	case opTime:
		*at[time.Time](x), next, ok = readTime(b, i)
	case opByteArray:
		if ok = b[i] >= 0xc4 && b[i] <= 0xc6; ok {
			var body []byte
			body, next, _ = readCounted(b, i)
			if ok = len(body) <= p.typ.Len(); ok {
				copy(p.value(x).Bytes(), body)
			}
		}
	case opAny, opObject:
		return r.document(p, i, x)
	case opPointer:
		if b[i] != 0xc0 {
			elem := reflect.New(p.typ.Elem())
			x.point(target(elem))
			return r.read(p.elem, i, target(elem))
		}
	case opSlice, opArray:
		return r.list(p, i, x)
	case opMap:
		return r.mapping(p, i, x)
	case opStruct:
		return r.structure(p, i, x)
	case opInterface:
		return r.iface(p, i, x)
	case opAdapter:
		return r.adapted(p, i, x)
	case opLibrary:
		return r.library(p, i, x)
	default:
		next, ok = r.integer(p.op, i, x)
	}
	switch {
	case ok:
		return next, nil
	case b[i] == 0xc0:
		return i + 1, nil
	}
	return i, misfit(b, i, p.typ)
}

// value returns a reflect.Value for the value at x, which has p's type.
func (p *plan) value(x slot) reflect.Value { return p.access.value(x) }

func (r *reader) integer(op op, i int, x slot) (next int, ok bool) {
	if op >= opUint {
		n, next, ok := readUint(r.b, i)
		switch op {
		case opUint:
			*at[uint](x) = uint(n)
			ok = ok && uint64(uint(n)) == n
		case opUint8:
			*at[uint8](x) = uint8(n)
			ok = ok && uint64(uint8(n)) == n
		case opUint16:
			*at[uint16](x) = uint16(n)
			ok = ok && uint64(uint16(n)) == n
		case opUint32:
			*at[uint32](x) = uint32(n)
			ok = ok && uint64(uint32(n)) == n
		case opUint64:
			*at[uint64](x) = n
		}
		return next, ok
	}
	n, next, ok := readInt(r.b, i)
	switch op {
	case opInt:
		*at[int](x) = int(n)
		ok = ok && int64(int(n)) == n
	case opInt8:
		*at[int8](x) = int8(n)
		ok = ok && int64(int8(n)) == n
	case opInt16:
		*at[int16](x) = int16(n)
		ok = ok && int64(int16(n)) == n
	case opInt32:
		*at[int32](x) = int32(n)
		ok = ok && int64(int32(n)) == n
	case opInt64:
		*at[int64](x) = n
	}
	return next, ok
}

func (r *reader) float32(i int, x slot) (ok bool, next int) {
	f, next, ok := readFloat(r.b, i, 24)
	*at[float32](x) = float32(f)
	return ok && (float64(float32(f)) == f || f != f), next
}

// document reads the contents of an any or a map[string]any.
func (r *reader) document(p *plan, i int, x slot) (int, *ShapeError) {
	end := skip(r.b, i)
	in := parser{b: r.b[i:end]}
	if c := r.b[i]; c&0xe0 == 0x80 || (c >= 0xdc && c <= 0xdf) { // a map or an array
		in = newParser(in.b)
		in.typed = r.typed
		in.object = p.op == opObject
		in.armed = r.exts.armed
		in.drop = r.drop
	}
	v, err := in.value()
	if inVariant, ok := err.(*ShapeError); ok {
		return i, inVariant
	}
	if err != nil {
		return i, &ShapeError{Why: err.Error()}
	}
	if p.op == opAny {
		*at[any](x) = v
	} else if m, ok := v.(map[string]any); ok || v == nil {
		*at[map[string]any](x) = m
	} else {
		return i, misfit(r.b, i, p.typ)
	}
	return end, nil
}

// list reads a slice or an array. The array type may be longer than the stored list, in which case
// the remaining elements stay zero.
func (r *reader) list(p *plan, i int, x slot) (int, *ShapeError) {
	n, next, ok := readCount(r.b, i, array)
	if !ok {
		if r.b[i] == 0xc0 {
			return i + 1, nil
		}
		return i, misfit(r.b, i, p.typ)
	}
	if p.op == opArray {
		if n > p.typ.Len() {
			return i, &ShapeError{Why: fmt.Sprintf("%s %s stored, but the type is %v", plural.Count(n, "element"), plural.Pick(n, "is", "are"), p.typ)}
		}
	} else {
		v := p.value(x)
		if n == 0 {
			v.Set(p.empty)
			return next, nil
		}
		v.Grow(n)
		v.SetLen(n)
		x = x.elements()
		if p.elem.op == opText {
			if i := r.strings(next, x, n); i > 0 {
				return i, nil
			}
		}
	}
	i = next
	for k := range n {
		if p.elem.op == opInt && r.b[i] < 0x80 {
			*at[int](x.element(k, p.elem.size)) = int(r.b[i])
			i++
			continue
		}
		next, err := r.read(p.elem, i, x.element(k, p.elem.size))
		if err != nil {
			if next, err = r.untagged(p.elem, i, x.element(k, p.elem.size), err); err != nil {
				return i, err.under("[%d]", k)
			}
		}
		i = next
	}
	return i, nil
}

// strings is a fast path that reads n short strings into the slice whose elements are at x. It
// returns the index after the strings. If the fast path does not apply, it reads nothing and
// returns 0.
//
// The strings become substrings of one allocation, which uses less memory than many small ones.
// That rarely retains extra memory, because the elements of a slice usually have the same lifetime.
func (r *reader) strings(i int, x slot, n int) int {
	end := i
	for range n {
		c := r.b[end]
		if c < 0xa0 || c >= 0xc0 {
			return 0
		}
		end += 1 + int(c&0x1f)
	}
	if end-i > shared {
		return 0
	}
	all, size := string(r.b[i:end]), stringType.Size()
	for k, from := 0, 0; k < n; k++ {
		to := from + 1 + int(all[from]&0x1f)
		*at[string](x.element(k, size)) = all[from+1 : to]
		from = to
	}
	return end
}

func (r *reader) mapping(p *plan, i int, x slot) (int, *ShapeError) {
	n, next, ok := readCount(r.b, i, mapping)
	if !ok {
		if r.b[i] == 0xc0 {
			return i + 1, nil
		}
		return i, misfit(r.b, i, p.typ)
	}
	start := i
	i = next
	m := reflect.MakeMapWithSize(p.typ, n)
	pair := p.pair()
	for range n {
		at := i
		pair.key.SetZero()
		pair.elem.SetZero()
		var err *ShapeError
		if p.textKey != nil {
			i, err = r.textKey(p.textKey, i, pair.key)
		} else if i, err = r.read(p.key, i, pair.keyAt); err == nil && !p.key.flat && p.key.op != opText && !pair.key.Comparable() {
			err = misfit(r.b, at, p.typ.Key())
		}
		if err == nil {
			value := i
			if i, err = r.read(p.elem, i, pair.elemAt); err != nil {
				i, err = r.untagged(p.elem, value, pair.elemAt, err)
			}
		}
		if err != nil {
			return i, err.under(AnyKey)
		}
		m.SetMapIndex(pair.key, pair.elem)
	}
	pair.release(p)
	if m.Len() != n {
		return start, &ShapeError{Why: "the same key is stored twice"}
	}
	p.value(x).Set(m)
	return i, nil
}

// structure reads a struct. The stored fields are usually in the plan's order, in which case no
// name lookup is needed.
func (r *reader) structure(p *plan, i int, x slot) (int, *ShapeError) {
	n, next, ok := readCount(r.b, i, mapping)
	if !ok {
		if r.b[i] == 0xc0 {
			return i + 1, nil
		}
		if p.asArray {
			return r.tuple(p, i, x)
		}
		return i, misfit(r.b, i, p.typ)
	}
	start := i
	i = next
	var few [1]uint64
	seen := few[:] // a bit for each field
	if len(p.fields) > 64 {
		seen = make([]uint64, (len(p.fields)+63)/64)
	}
	expected := 0
	for range n {
		f := expected
		if f < len(p.fields) && !p.asArray && len(r.b)-i > len(p.fields[f].key) && string(r.b[i:i+len(p.fields[f].key)]) == string(p.fields[f].key) {
			i += len(p.fields[f].key)
		} else {
			name, next, ok := readText(r.b, i)
			if !ok {
				return start, misfit(r.b, start, p.typ)
			}
			if f, ok = p.names[string(name)]; !ok {
				if !r.drops(p, string(name)) {
					return i, &ShapeError{Path: "." + string(name), Why: noSuchField}
				}
				i = skip(r.b, next)
				continue
			}
			i = next
		}
		part := &p.fields[f]
		if seen[f/64]&(1<<(f%64)) != 0 {
			return i, &ShapeError{Path: "." + part.name, Why: "stored twice"}
		}
		seen[f/64] |= 1 << (f % 64)
		expected = f + 1
		switch c := r.b[i]; { // Most fields are small integers and short strings.
		case part.plan.op == opInt && c < 0x80:
			*at[int](x.field(part.at)) = int(c)
			i++
		case part.plan.op == opText && c&0xe0 == 0xa0:
			text := r.b[i+1:][:c&0x1f]
			*at[string](x.field(part.at)) = r.recent.clone(text)
			i += 1 + len(text)
		default:
			var err *ShapeError
			if i, err = r.field(p, part, i, x); err != nil {
				return i, err
			}
		}
	}
	return i, nil
}

func (r *reader) field(p *plan, f *part, i int, x slot) (int, *ShapeError) {
	if r.drop != nil {
		r.open = append(r.open, openField{p, f.name})
	}
	next, err := r.read(f.plan, i, x.field(f.at))
	if err != nil {
		next, err = r.untagged(f.plan, i, x.field(f.at), err)
	}
	if r.drop != nil {
		r.open = r.open[:len(r.open)-1]
	}
	if err != nil {
		return i, err.under(".%s", f.name)
	}
	return next, nil
}

// drops reports whether the caller allows dropping a stored field that the struct p lacks.
func (r *reader) drops(p *plan, name string) bool {
	if r.drop == nil {
		return false
	}
	var path []openField
	for _, f := range append(r.open, openField{p, name}) {
		if again := slices.IndexFunc(path, func(g openField) bool { return g.in == f.in }); again >= 0 {
			path = path[:again]
		}
		path = append(path, f)
	}
	names := make([]string, len(path))
	for i, f := range path {
		names[i] = f.name
	}
	return r.drop(strings.Join(names, "."))
}

// tuple reads a struct that is written as an array.
func (r *reader) tuple(p *plan, i int, x slot) (int, *ShapeError) {
	n, next, ok := readCount(r.b, i, array)
	if !ok {
		return i, misfit(r.b, i, p.typ)
	}
	i = next
	for k := range n {
		if k == len(p.fields) {
			return i, &ShapeError{Path: fmt.Sprintf("[%d]", k), Why: noSuchField}
		}
		var err *ShapeError
		if i, err = r.field(p, &p.fields[k], i, x); err != nil {
			return i, err
		}
	}
	return i, nil
}

// under prepends the enclosing field or element to the path.
func (e *ShapeError) under(format string, args ...any) *ShapeError {
	e.Path = fmt.Sprintf(format, args...) + e.Path
	return e
}

// done removes the leading dot from e.Path, and returns e wrapped in an error that names t, the
// type that was being decoded.
func (e *ShapeError) done(t reflect.Type) error {
	e.Path = strings.TrimPrefix(e.Path, ".")
	return fmt.Errorf("decode %v: %w", t, e)
}

const noSuchField = "stored, but the type has no such field"

// misfit returns the error for the stored value at b[i], which does not fit the type t.
func misfit(b []byte, i int, t reflect.Type) *ShapeError {
	p := parser{b: b, i: i}
	v, err := p.value()
	switch v.(type) {
	case int64, uint64, float64:
		switch t.Kind() {
		case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Float32, reflect.Float64,
			reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
			return &ShapeError{Why: fmt.Sprintf("the stored number does not fit %v", t)}
		}
	}
	if err != nil {
		return &ShapeError{Why: fmt.Sprintf("the stored value is not a valid document and cannot be loaded as %v: %v", t, err)}
	}
	return &ShapeError{Why: fmt.Sprintf("%s is stored, but the type is %v", noun(v), t)}
}

// noun describes the type of a document, for messages.
func noun(v any) string {
	switch v.(type) {
	case bool:
		return "a bool"
	case int64, uint64:
		return "an integer"
	case float64:
		return "a float"
	case string:
		return "a string"
	case time.Time:
		return "a time"
	}
	return kindName(v)
}
