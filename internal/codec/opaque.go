package codec

import (
	"bytes"
	"errors"
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strings"
)

// An Opaque encodes and decodes the values of one type for package graph. The type must have an
// adapter, or a pair of encoding methods.
//
// An Opaque follows the rules of Marshal, with two differences. It prefers MarshalText to
// MarshalBinary, so that the stored value is readable without its type. And encoding fails for a
// value that would not survive a round trip.
type Opaque struct {
	typ          reflect.Type
	document     bool // Marshal and Unmarshal do the work
	text, binary bool
	ip           bool // a net.IP, whose own text does not tell 4 bytes from 16
	trusted      bool // its values need no round trip
}

// exactTypes lists common types whose encoding methods are known to lose nothing. Each key is the
// result of reflect.Type.String.
var exactTypes = map[string]bool{
	"netip.Addr": true, "netip.AddrPort": true, "netip.Prefix": true, "big.Int": true,
	"uuid.UUID": true, "ulid.ULID": true, "xid.ID": true,
}

// OpaqueOf returns the Opaque for t, which is not a pointer type, or nil if t does not encode
// itself.
func OpaqueOf(t reflect.Type) *Opaque {
	ptr := reflect.PointerTo(t)
	has := func(m method) bool { return ptr.Implements(encodings[m].encode) && ptr.Implements(encodings[m].decode) }
	adapted := AdapterOf(t) != nil
	o := &Opaque{typ: t, document: adapted || has(byCodec) || has(byMsgpack), text: has(byText), binary: has(byBinary)}
	o.ip = t.PkgPath() == "net" && t.Name() == "IP"
	o.trusted = adapted || exactTypes[t.String()]
	if !o.document && !o.text && !o.binary {
		return nil
	}
	return o
}

// IsText reports whether the type is stored as the result of its MarshalText method. AppendText may
// be called only in that case.
func (o *Opaque) IsText() bool { return o.text && !o.document }

// Append appends the encoding of the value that ptr points to. The keys of maps in the result are
// in ascending order.
func (o *Opaque) Append(dst []byte, ptr reflect.Value) (b []byte, err error) {
	switch {
	case o.document:
		var doc any
		if doc, err = Normalize(ptr.Interface()); err == nil {
			b, err = Append(dst, doc)
		}
	case o.text:
		if b, err = o.AppendText(dst, ptr); err == nil || !o.binary {
			return b, err
		}
		fallthrough
	default:
		var raw []byte
		raw, err = ptr.Interface().(binaryMarshaler).MarshalBinary()
		if o.typ.PkgPath() == "net/url" {
			b = appendText(dst, string(raw))
		} else {
			b = appendBytes(dst, append([]byte{}, raw...))
		}
	}
	if err != nil {
		return nil, err
	}
	return b, o.check(b[len(dst):], ptr)
}

// AppendText appends the value that ptr points to as a msgpack string, using its MarshalText
// method.
func (o *Opaque) AppendText(dst []byte, ptr reflect.Value) ([]byte, error) {
	marshaler := ptr.Interface().(textMarshaler)
	if o.ip {
		if addr, ok := netip.AddrFromSlice(ptr.Elem().Bytes()); ok {
			marshaler = addr
		}
	}
	text, err := marshaler.MarshalText()
	if err != nil {
		return nil, err
	}
	b := appendText(dst, string(text))
	return b, o.check(b[len(dst):], ptr)
}

// check returns an error unless b decodes to a value that is equal to *ptr.
func (o *Opaque) check(b []byte, ptr reflect.Value) error {
	if o.trusted {
		return nil
	}
	back := reflect.New(o.typ)
	if err := o.Read(b, back); err != nil {
		return fmt.Errorf("the type's methods cannot decode what they encode: %w", err)
	}
	path, differs := FirstDifference(ptr.Elem(), back.Elem())
	if !differs {
		return nil
	}
	if path == "" {
		return errors.New("its encoding methods change the value: it differs after it is encoded and decoded")
	}
	return fmt.Errorf("its encoding methods lose %s", strings.TrimPrefix(path, "."))
}

// A rounded is a number with a precision and a rounding mode, which comparisons ignore.
type rounded interface {
	Prec() uint
	Mode() big.RoundingMode
}

// LostPrecision names what b, the result of Append, loses of the value that ptr points to, although
// the decoded value is equal to it. It returns "" if that is nothing.
func (o *Opaque) LostPrecision(b []byte, ptr reflect.Value) string {
	value, ok := ptr.Interface().(interface{ Prec() uint })
	if !ok || o.trusted {
		return ""
	}
	back := reflect.New(o.typ)
	if o.Read(b, back) != nil || back.Interface().(interface{ Prec() uint }).Prec() != value.Prec() {
		return "precision"
	}
	if r, ok := value.(rounded); ok && back.Interface().(rounded).Mode() != r.Mode() {
		return "rounding mode"
	}
	return ""
}

// NeverRestored returns the name of a field that the type's constructor presumably sets and its
// decoding method does not, so that every real value would fail the round trip. The evidence is an
// unexported interface or function that stays nil when the encoding of the zero value is decoded,
// while other fields are filled in. It returns "" if there is no such field.
func (o *Opaque) NeverRestored() (name string) {
	if o.trusted || o.typ.Kind() != reflect.Struct {
		return ""
	}
	fields := slices.DeleteFunc(slices.Collect(o.typ.Fields()), func(f reflect.StructField) bool {
		behavior := f.Type.Kind() == reflect.Func || (f.Type.Kind() == reflect.Interface && f.Type.NumMethod() > 0)
		return f.IsExported() || !behavior || f.Type == reflect.TypeFor[error]()
	})
	if len(fields) == 0 {
		return ""
	}
	defer func() { _ = recover() }() // The zero value may be unusable, which proves nothing.
	unchecked, back := *o, reflect.New(o.typ)
	unchecked.trusted = true
	b, err := unchecked.Append(nil, reflect.New(o.typ))
	if err != nil || o.Read(b, back) != nil || o.check(b, reflect.New(o.typ)) == nil {
		return ""
	}
	for _, f := range fields {
		if back.Elem().FieldByIndex(f.Index).IsNil() {
			return f.Name
		}
	}
	return ""
}

// Read sets *ptr to the value that b encodes. Scan must have accepted b.
func (o *Opaque) Read(b []byte, ptr reflect.Value) error { return o.ReadWithout(b, ptr, nil) }

// ReadWithout is like Read, but skips the fields that drop allows; see [Decoder.Drop].
func (o *Opaque) ReadWithout(b []byte, ptr reflect.Value, drop func(path string) bool) error {
	if o.document {
		d := Decoder{Drop: drop}
		return d.Unmarshal(b, ptr.Interface())
	}
	ptr.Elem().SetZero()
	raw, _, ok := ReadBytes(b, 0)
	if o.ip {
		if addr, err := netip.ParseAddr(string(raw)); err == nil {
			ptr.Elem().SetBytes(addr.AsSlice())
			return nil
		}
	}
	switch {
	case !ok:
		return errors.New("the stored value is neither text nor bytes")
	case o.text && (isText(b[0]) || !o.binary):
		return ptr.Interface().(textUnmarshaler).UnmarshalText(bytes.Clone(raw))
	}
	return ptr.Interface().(binaryUnmarshaler).UnmarshalBinary(bytes.Clone(raw))
}
