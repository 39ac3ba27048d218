// Package codec turns Go values into msgpack bytes and back, and is the only package that knows msgpack.
//
// Three promises hold for every function of this package:
//
//  1. No byte is decoded before Scan has accepted it, and Marshal returns nothing that Scan, or Unmarshal into an any,
//     would refuse: whatever was written can be read.
//  2. A result shares no memory with its input.
//  3. A panic in a method of the caller's types (MarshalMsg, EncodeMsgpack, UnmarshalMsg, ...) is an error, not a crash.
//
// Values without a Go type of their own are documents: nil, bool, int64, uint64 (only above the largest int64), float64,
// string, []byte, time.Time in UTC, []any, map[string]any, map[int64]any and map[uint64]any (only if a key is above the largest
// int64), and nothing else.
//
// All functions may be called by any number of goroutines at once.
package codec

import (
	"fmt"
	"reflect"
	"strings"
)

// Marshal returns the msgpack encoding of v, which the caller owns. Equal values have equal bytes: the keys of all maps are
// in order. A type (or pointer to it) with MarshalMsg encodes itself; other structs become maps by field name, and integers
// take as few bytes as possible. Errors are: values that Scan would refuse, extensions that are not times, in a type with an
// any a map that is not a document, channels, funcs and complex numbers. Unexported fields are left out (see Problems).
func Marshal(v any) ([]byte, error) {
	s := scratches.Get().(*scratch)
	b, err := appendValue(s.out[:0], v, s)
	if err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, len(b)), b...)
	s.out = b
	s.release()
	return out, nil
}

// Append appends what Marshal(v) returns to dst and returns the extended slice. After an error it returns dst as it was;
// the bytes between len(dst) and cap(dst) may have changed.
func Append(dst []byte, v any) ([]byte, error) {
	b, err := appendValue(dst, v, nil)
	if err != nil {
		return dst, err
	}
	return b, nil
}

// Unmarshal decodes b, which is exactly one msgpack value, into *v. It scans b first. *v is set to its zero value before
// decoding, so that the result depends on b alone, and it shares no memory with b; after an error it is undefined.
// A type with UnmarshalMsg decodes itself. Values inside fields of type any are documents or values of
// registered types, and every time.Time is in UTC.
//
// Nothing that is stored is left out or changed: a field that the struct does not have, a number that the type cannot hold
// exactly and a value of another kind are a [*ShapeError], which errors.As finds. A field that is not stored keeps its zero
// value, and nil is the zero value of every type. Numbers may change their type where their value fits: 3.0 can be read
// into an int. Types that decode themselves keep their own rules.
func Unmarshal(b []byte, v any) error {
	var d Decoder
	return d.Unmarshal(b, v)
}

// A Decoder decodes many values, one after another, for one goroutine. The zero Decoder does what Unmarshal does.
type Decoder struct {
	// Drop reports whether a stored field that its struct does not have may be left out. The path has the names under
	// which the fields are stored, without the elements of slices and maps between them: `Players.Gold`. In a type that
	// contains itself it is the shortest path to the field, as CompareShapes has it. Drop is called for such fields only. A
	// struct that is stored as an array has no names: an element too many is always an error.
	//
	// Inside a value of a registered type the path starts again with the type's name:
	// `(fireball).Damage`. If Drop allows `(fireball)` and an interface with methods cannot hold
	// that type, the interface is nil.
	Drop func(path string) bool

	typ  reflect.Type // the type decoded last
	plan *plan        // of typ
}

// Unmarshal is the function Unmarshal, except for fields that d.Drop allows to drop.
func (d *Decoder) Unmarshal(b []byte, v any) error {
	rv := reflect.ValueOf(v)
	if rv.Kind() != reflect.Pointer || rv.IsNil() {
		return fmt.Errorf("decode into %T: want a pointer that is not nil", v)
	}
	t := rv.Type().Elem()
	exts, err := scan(b, maxDepth, maxElements, false)
	if err != nil {
		return fmt.Errorf("decode %v: %w", t, err)
	}
	if d.typ != t {
		d.typ, d.plan = t, planOf(t)
	}
	rv.Elem().SetZero()
	if d.plan.unmarshalMsg {
		if err := unmarshalMsg(b, v.(msgUnmarshaler), d.plan, rv.Elem()); err != nil {
			return (&ShapeError{Why: err.Error(), Err: err}).done(t)
		}
		return nil
	}
	if err := exts.err(b); err != nil && d.plan.op != opAny && d.plan.op != opObject {
		return (&ShapeError{Why: err.Error()}).done(t)
	}
	r := reader{b: b, exts: exts, drop: d.Drop, typed: !d.plan.documentsOnly && registry.Load() != nil}
	if _, err := r.read(d.plan, 0, target(rv)); err != nil {
		return err.done(t)
	}
	return nil
}

// The methods that tinylib/msgp generates for types that encode themselves.
type (
	msgMarshaler   interface{ MarshalMsg([]byte) ([]byte, error) }
	msgUnmarshaler interface{ UnmarshalMsg([]byte) ([]byte, error) }
)

const spareLimit = 256 << 10 // larger buffers are not kept

// appendValue appends the encoding of v. The scratch may be nil; it is not released.
func appendValue(dst []byte, v any, s *scratch) (b []byte, err error) {
	if v == nil {
		return append(dst, 0xc0), nil
	}
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("encode %T: %w", v, panicError(x))
		}
	}()
	p := planOf(reflect.TypeOf(v))
	if p.marshalMsg {
		b, err = marshalMsg(dst, p, v)
	} else {
		w := writer{scratch: s}
		b = w.boxed(dst, p, v)
		if s == nil && w.scratch != nil {
			w.scratch.release()
		}
		if err = w.err; err != nil && w.path != "" {
			err = fmt.Errorf("%s: %w", strings.TrimPrefix(w.path, "."), err)
		}
		if err == nil && len(b)-len(dst) > maxElements { // each element has a byte at least
			if _, err = scan(b[len(dst):], maxDepth, maxElements, false); err != nil {
				err = fmt.Errorf("%w: %s", err, shrink)
			}
		}
		if err == nil && w.odd && p.holdsAny {
			_, err = checkKeys(b[len(dst):], 0)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", v, err)
	}
	return b, nil
}

func marshalMsg(dst []byte, p *plan, v any) ([]byte, error) {
	rv := reflect.ValueOf(v)
	if rv.Kind() == reflect.Pointer && rv.IsNil() {
		return append(dst, 0xc0), nil
	}
	if !p.byValue {
		c := reflect.New(rv.Type())
		c.Elem().Set(rv)
		rv = c
	}
	// Not into dst: a method that does not append would overwrite its bytes.
	b, err := rv.Interface().(msgMarshaler).MarshalMsg(nil)
	if err == nil {
		_, err = scan(b, maxDepth, maxElements, false)
	}
	return append(dst, b...), err
}

func unmarshalMsg(b []byte, to msgUnmarshaler, p *plan, v reflect.Value) (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = panicError(x)
		}
	}()
	// A copy, because such a method may keep parts of its argument.
	rest, err := to.UnmarshalMsg(append(make([]byte, 0, len(b)), b...))
	if err != nil {
		return err
	}
	if len(rest) != 0 {
		return fmt.Errorf("UnmarshalMsg left %d of %d bytes", len(rest), len(b))
	}
	if p.tidy != nil {
		return p.tidy(v)
	}
	return nil
}

// panicError returns the error for what a method of the caller's types, or the library, panicked with.
func panicError(p any) error {
	if err, ok := p.(error); ok {
		return fmt.Errorf("panic: %w", err)
	}
	return fmt.Errorf("panic: %v", p)
}
