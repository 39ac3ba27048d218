// Package codec converts Go values to msgpack and back. It is the only package that depends on the
// details of msgpack.
//
// Every function in this package gives three guarantees:
//
//   - No input is decoded before Scan has accepted it, and Marshal returns nothing that Scan, or
//     Unmarshal into an any, would reject. Whatever was written can be read.
//   - A result shares no memory with its input.
//   - A panic in a method of the caller's types (MarshalMsg, EncodeMsgpack, UnmarshalMsg, ...) is
//     returned as an error.
//
// A value that has no Go type of its own is represented as a document. A document is one of nil,
// bool, int64, uint64 (only above the largest int64), float64, string, []byte, time.Time in UTC,
// []any, map[string]any, map[int64]any and map[uint64]any (only if a key is above the largest
// int64).
//
// All functions are safe for concurrent use.
//
// The comments in this package use these terms:
//
//   - package msgpack: the third-party library to which this package delegates some types.
//   - round trip: encoding a value and decoding the result.
//   - root: the outermost value or type, such as a state or an event, as opposed to its parts.
//   - encodes itself: describes a type with its own encoding methods, such as MarshalBinary.
//   - trusted: describes a type whose encoding methods are known to lose nothing in a round trip.
//   - registered type, or variant: a concrete type that an interface may hold; see [RegisterType].
//   - plan: instructions for processing the values of one type, which are computed once and cached.
//   - settle: to change a value in place into what a round trip would produce; see [Settler].
package codec

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// Marshal returns the msgpack encoding of v in a new slice. Map keys are sorted, so equal values
// have equal encodings. A type that has MarshalMsg, or whose pointer has it, encodes itself. Other
// structs become maps keyed by field name, and integers use as few bytes as possible. Unexported
// fields are omitted (see Problems).
//
// Marshal fails for values that Scan would reject, extensions other than times, channels, funcs and
// complex numbers. In a type that contains an any, it also fails for a map that is not a valid
// document.
func Marshal(v any) ([]byte, error) {
	return MarshalInto(v, func(size int) []byte { return make([]byte, 0, size) })
}

// MarshalInto is like Marshal, but appends the encoding to the slice that buffer returns for its
// size.
func MarshalInto(v any, buffer func(size int) []byte) ([]byte, error) {
	s := scratches.Get().(*scratch)
	b, err := appendValue(s.out[:0], v, s)
	if err != nil {
		return nil, err
	}
	out := append(buffer(len(b)), b...)
	s.out = b
	s.release(len(b))
	return out, nil
}

// Encodes reports whether Marshal(v) returns exactly the bytes b. It does not allocate.
func Encodes(v any, b []byte) bool {
	s := scratches.Get().(*scratch)
	own, err := appendValue(s.out[:0], v, s)
	if err != nil {
		return false
	}
	same := bytes.Equal(own, b)
	s.out = own
	s.release(len(own))
	return same
}

// Append appends Marshal(v) to dst and returns the extended slice. On error it returns dst
// unchanged. In both cases, it may overwrite any byte between len(dst) and cap(dst).
func Append(dst []byte, v any) ([]byte, error) {
	b, err := appendValue(dst, v, nil)
	if err != nil {
		return dst, err
	}
	return b, nil
}

// Unmarshal scans b, which must be exactly one msgpack value, and decodes it into *v. *v is zeroed
// first, so the result depends only on b, with which it shares no memory. After an error, *v is
// undefined. A type with UnmarshalMsg decodes itself. Fields of type any receive documents or
// values of registered types, and every time.Time is in UTC.
//
// Stored data is never dropped or altered. A field that the struct lacks, a number that the type
// cannot hold exactly, and a value of a different kind each cause an error that wraps a
// [*ShapeError]. A field that is not stored keeps its zero value, and nil decodes as the zero value
// of any type. A number can be decoded into any numeric type that holds its value, so 3.0 can be
// read into an int. Types that decode themselves follow their own rules.
func Unmarshal(b []byte, v any) error {
	var d Decoder
	return d.Unmarshal(b, v)
}

// A Decoder decodes a sequence of values. The zero Decoder behaves like Unmarshal. A Decoder is not
// safe for concurrent use.
type Decoder struct {
	// Drop reports whether a stored field that the struct lacks may be skipped. It is not called
	// for fields that the struct has. The path consists of the stored field names, without slice
	// indexes or map keys: `Players.Gold`. In a recursive type it is the shortest path to the
	// field, as in CompareShapes. A struct that is stored as an array has no field names, so an
	// extra element is always an error.
	//
	// Inside a value of a registered type the path starts again with the type's name:
	// `(fireball).Damage`.
	//
	// Drop is also called if the value stored for an interface with methods has a type that is not
	// registered, or that does not implement the interface. The path is then only the type's name:
	// `(fireball)`. If Drop returns true, the interface is left nil.
	//
	// For a field of a protobuf message, the path is a [MessagePath].
	Drop func(path string) bool

	typ  reflect.Type // the type decoded last
	plan *plan        // the plan for typ
}

// Unmarshal is like the function Unmarshal, but skips the fields that d.Drop allows.
func (d *Decoder) Unmarshal(b []byte, v any) error {
	rv := reflect.ValueOf(v)
	if rv.Kind() != reflect.Pointer || rv.IsNil() {
		return fmt.Errorf("decode into %T: want a non-nil pointer", v)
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
	memory := readerMemories.Get().(*readerMemory)
	defer readerMemories.Put(memory)
	r.recent, r.open = &memory.recent, memory.open[:0]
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

var spareLimit = threshold.New("codec.spareLimit", 256<<10, 64) // larger buffers are kept only while needed

// appendValue appends the encoding of v to dst. s provides reusable buffers, and may be nil. If it
// is not nil, the caller must release it.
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
			w.scratch.release(len(b) - len(dst))
		}
		if err = w.err; err != nil && w.path != "" {
			err = fmt.Errorf("%s: %w", strings.TrimPrefix(w.path, "."), err)
		}
		if err == nil && len(b)-len(dst) > maxElements { // each element takes at least one byte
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
	// Do not pass dst: a method that does not append would overwrite it.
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
	// Pass a copy, because the method may retain parts of its argument.
	rest, err := to.UnmarshalMsg(append(make([]byte, 0, len(b)), b...))
	if err != nil {
		return err
	}
	if len(rest) != 0 {
		return fmt.Errorf("UnmarshalMsg left %d of %d bytes unread", len(rest), len(b))
	}
	if p.tidy != nil {
		return p.tidy(v)
	}
	return nil
}

// panicError converts a panic in the caller's methods or in package msgpack to an error.
func panicError(p any) error {
	if err, ok := p.(error); ok {
		return fmt.Errorf("panic: %w", err)
	}
	return fmt.Errorf("panic: %v", p)
}
