package protobuf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A decoder converts documents to messages.
type decoder struct {
	drop func(path string) bool // see codec.Decoder.Drop; may be nil
}

// message fills the empty message m from the document doc. It needs no recursion limit,
// because package codec has already limited the depth of doc.
func (d decoder) message(doc any, m protoreflect.Message) error {
	md := m.Descriptor()
	fields, ok := doc.(map[string]any)
	if !ok {
		return mismatch(doc, string(md.FullName()))
	}
	seen := make(map[protoreflect.FieldNumber]bool, len(fields))
	for _, key := range slices.Sorted(maps.Keys(fields)) { // so that the error is always the same
		if key == unknownKey || fields[key] == nil {
			continue
		}
		var err error
		switch fd := fieldByKey(md, key); {
		case fd == nil:
			err = d.undeclared(md, key)
		case seen[fd.Number()]:
			err = fmt.Errorf("field %d is stored under two names: delete one in a migration", fd.Number())
		case fd.ContainingOneof() != nil && m.WhichOneof(fd.ContainingOneof()) != nil:
			err = fmt.Errorf("both this field and %s are stored, but oneof %s can hold only one of them: delete one in a migration",
				m.WhichOneof(fd.ContainingOneof()).Name(), fd.ContainingOneof().Name())
		default:
			seen[fd.Number()] = true
			err = d.field(fields[key], m, fd)
		}
		if err != nil {
			return atField(key, err)
		}
	}
	raw, ok := fields[unknownKey].([]byte)
	if !ok && fields[unknownKey] != nil {
		return atField(unknownKey, mismatch(fields[unknownKey], "bytes"))
	}
	return mergeUnknown(m, raw)
}

// undeclared returns the error for a stored field that md lacks, or nil if it may be dropped.
//
// The field cannot become an unknown field of the message. Those are in wire format, and the stored
// value does not tell its encoding there: 1 may be an int32, a sint32 or a fixed32.
func (d decoder) undeclared(md protoreflect.MessageDescriptor, key string) error {
	err := fmt.Errorf("%s has no such field: declare it again in the .proto file (it can be deprecated)", md.FullName())
	number, ok := numberIn(key)
	if !ok {
		return err
	}
	path := codec.MessagePath(string(md.FullName()), number)
	if d.drop != nil && d.drop(path) {
		return nil
	}
	return fmt.Errorf("%w, or list %q in Kind.Without if it may be lost", err, path)
}

func (d decoder) field(doc any, m protoreflect.Message, fd protoreflect.FieldDescriptor) error {
	switch {
	case fd.IsMap():
		switch doc := doc.(type) {
		case map[string]any:
			return decodeEntries(d, doc, m.Mutable(fd).Map(), fd)
		case map[int64]any:
			return decodeEntries(d, doc, m.Mutable(fd).Map(), fd)
		case map[uint64]any:
			return decodeEntries(d, doc, m.Mutable(fd).Map(), fd)
		}
		return mismatch(doc, "a map")
	case fd.IsList():
		elements, ok := doc.([]any)
		if !ok { // The field was not repeated when the value was stored.
			elements = []any{doc}
		}
		list := m.Mutable(fd).List()
		for i, element := range elements {
			v, err := d.value(element, fd, list.NewElement)
			if err != nil {
				return atIndex(i, err)
			}
			list.Append(v)
		}
		return nil
	}
	v, err := d.value(doc, fd, func() protoreflect.Value { return m.NewField(fd) })
	if err == nil {
		m.Set(fd, v)
	}
	return err
}

func decodeEntries[K cmp.Ordered](d decoder, doc map[K]any, m protoreflect.Map, fd protoreflect.FieldDescriptor) error {
	for _, k := range slices.Sorted(maps.Keys(doc)) {
		key, err := d.key(k, fd.MapKey())
		if err != nil {
			return atEntry(err)
		}
		if m.Has(key) {
			return atEntry(errors.New("the same map key is stored twice, both with and without a leading backslash: delete one in a migration"))
		}
		v, err := d.value(doc[k], fd.MapValue(), m.NewValue)
		if err != nil {
			return atEntry(err)
		}
		m.Set(key, v)
	}
	return nil
}

func (d decoder) key(key any, fd protoreflect.FieldDescriptor) (protoreflect.MapKey, error) {
	switch k := key.(type) {
	case uint64:
		if k <= math.MaxInt64 {
			key = int64(k)
		}
	case string:
		key = strings.TrimPrefix(k, `\`)
		if fd.Kind() == protoreflect.BoolKind && (k == "true" || k == "false") {
			key = k == "true"
		}
	}
	v, err := d.value(key, fd, nil)
	if err != nil {
		return protoreflect.MapKey{}, err
	}
	return v.MapKey(), nil
}

// value converts doc to a value of the type of fd. The value is a singular field, a list
// element, or a map key or value. If the type is a message, it calls newMessage to
// allocate it.
func (d decoder) value(doc any, fd protoreflect.FieldDescriptor, newMessage func() protoreflect.Value) (protoreflect.Value, error) {
	if fd.Message() != nil {
		v := newMessage()
		return v, d.message(doc, v.Message())
	}
	if v, ok := scalar(doc, fd); ok {
		return v, nil
	}
	if fd.Enum() != nil {
		return protoreflect.Value{}, mismatch(doc, string(fd.Enum().FullName()))
	}
	return protoreflect.Value{}, mismatch(doc, fd.Kind().String())
}

// scalar converts doc to the type of fd, and reports whether that was possible without loss.
func scalar(doc any, fd protoreflect.FieldDescriptor) (v protoreflect.Value, ok bool) {
	switch fd.Kind() {
	case protoreflect.BoolKind:
		b, ok := doc.(bool)
		return protoreflect.ValueOfBool(b), ok
	case protoreflect.StringKind:
		s, ok := text(doc)
		return protoreflect.ValueOfString(s), ok
	case protoreflect.BytesKind:
		s, ok := text(doc)
		return protoreflect.ValueOfBytes([]byte(s)), ok
	case protoreflect.FloatKind:
		f, ok := float(doc)
		return protoreflect.ValueOfFloat32(float32(f)), ok && (float64(float32(f)) == f || math.IsNaN(f))
	case protoreflect.DoubleKind:
		f, ok := float(doc)
		return protoreflect.ValueOfFloat64(f), ok
	case protoreflect.EnumKind:
		name, _ := doc.(string)
		if known := fd.Enum().Values().ByName(protoreflect.Name(name)); known != nil {
			return protoreflect.ValueOfEnum(known.Number()), true
		}
		n, ok := integer(doc, math.MinInt32, math.MaxInt32)
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n)), ok
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		n, ok := integer(doc, math.MinInt32, math.MaxInt32)
		return protoreflect.ValueOfInt32(int32(n)), ok
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		n, ok := integer(doc, 0, math.MaxUint32)
		return protoreflect.ValueOfUint32(uint32(n)), ok
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		if large, ok := doc.(uint64); ok {
			return protoreflect.ValueOfUint64(large), true
		}
		n, ok := integer(doc, 0, math.MaxInt64)
		return protoreflect.ValueOfUint64(uint64(n)), ok
	}
	n, ok := integer(doc, math.MinInt64, math.MaxInt64)
	return protoreflect.ValueOfInt64(n), ok
}

func text(doc any) (string, bool) {
	if b, ok := doc.([]byte); ok {
		return string(b), true
	}
	s, ok := doc.(string)
	return s, ok
}

func float(doc any) (float64, bool) {
	if n, ok := integer(doc, -1<<53, 1<<53); ok {
		return float64(n), true
	}
	f, ok := doc.(float64)
	return f, ok
}

// integer returns the number in doc, which is an integer or a stored enum value such as "HEARTS#1".
// It returns false if doc is neither, or if the number is outside the range from low to high.
func integer(doc any, low, high int64) (int64, bool) {
	n, ok := doc.(int64)
	if s, isEnum := doc.(string); isEnum {
		var number int32
		number, ok = numberIn(s)
		n = int64(number)
	}
	return n, ok && low <= n && n <= high
}

func mismatch(doc any, want string) error {
	var have string
	switch doc.(type) {
	case []any:
		have = "a list"
	case map[string]any, map[int64]any, map[uint64]any:
		have = "a message or map"
	default: // The value may be secret.
		have = fmt.Sprintf("the stored %T", doc)
	}
	return fmt.Errorf("cannot load %s as %s: restore the field's type in the .proto file, or convert the value in a migration", have, want)
}
