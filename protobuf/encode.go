package protobuf

import (
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// These limits are the same as in package codec, which applies them to the finished document.
// Checking them here too stops a cyclic or heavily shared message before it exhausts the stack or
// the memory.
const (
	maxDepth  = 64
	maxValues = 4_000_000
)

var (
	errTooDeep  = fmt.Errorf("nested deeper than %d levels: flatten the message, and check that it does not contain itself", maxDepth)
	errTooLarge = fmt.Errorf("the message has more than %d values: split it across several machines", maxValues)
)

// An encoder converts one message to a document. The depth that its methods take is the nesting
// level of their result, starting at 1.
type encoder struct {
	values   int
	unparsed bool // an unknown field has a number that its message declares
}

func (e *encoder) message(m protoreflect.Message, depth int) (_ any, err error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	doc := map[string]any{}
	m.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		key := fieldKey(fd)
		if fd.IsExtension() && fieldByNumber(m.Descriptor(), fd.Number()) == nil {
			err = errors.New("the extension is not registered, so the message could not be loaded once stored: add the extension to protoregistry.GlobalTypes")
		} else {
			doc[key], err = e.field(fd, v, depth+1)
		}
		if err != nil {
			err = atField(key, err)
		}
		return err == nil
	})
	if raw := m.GetUnknown(); err == nil && len(raw) > 0 {
		doc[unknownKey] = append([]byte(nil), raw...)
		err = eachUnknown(m.Descriptor(), raw, func(_ []byte, declared bool) error {
			e.unparsed = e.unparsed || declared
			return nil
		})
	}
	return doc, err
}

func (e *encoder) field(fd protoreflect.FieldDescriptor, v protoreflect.Value, depth int) (any, error) {
	switch {
	case !fd.IsList() && !fd.IsMap():
		return e.value(fd, v, depth)
	case depth > maxDepth:
		return nil, errTooDeep
	case fd.IsMap():
		return e.mapping(fd, v.Map(), depth)
	}
	list := v.List()
	doc := make([]any, list.Len())
	for i := range doc {
		var err error
		if doc[i], err = e.value(fd, list.Get(i), depth+1); err != nil {
			return nil, atIndex(i, err)
		}
	}
	return doc, nil
}

func (e *encoder) mapping(fd protoreflect.FieldDescriptor, m protoreflect.Map, depth int) (any, error) {
	switch fd.MapKey().Kind() {
	case protoreflect.StringKind, protoreflect.BoolKind:
		return entries(e, fd, m, depth, func(k protoreflect.MapKey) string { return escapeKey(k.String()) })
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		large := false
		m.Range(func(k protoreflect.MapKey, _ protoreflect.Value) bool {
			large = k.Uint() > math.MaxInt64
			return !large
		})
		if large { // A document has unsigned keys only if it needs them.
			return entries(e, fd, m, depth, protoreflect.MapKey.Uint)
		}
		return entries(e, fd, m, depth, func(k protoreflect.MapKey) int64 { return int64(k.Uint()) })
	}
	return entries(e, fd, m, depth, protoreflect.MapKey.Int)
}

func entries[K comparable](e *encoder, fd protoreflect.FieldDescriptor, m protoreflect.Map, depth int, key func(protoreflect.MapKey) K) (_ any, err error) {
	doc := make(map[K]any, m.Len())
	m.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
		if doc[key(k)], err = e.value(fd.MapValue(), v, depth+1); err != nil {
			err = atEntry(err)
		}
		return err == nil
	})
	return doc, err
}

// value converts a singular field, a list element or a map value to its form in a document.
func (e *encoder) value(fd protoreflect.FieldDescriptor, v protoreflect.Value, depth int) (any, error) {
	e.values++
	if e.values > maxValues {
		return nil, errTooLarge
	}
	switch fd.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return e.message(v.Message(), depth)
	case protoreflect.EnumKind:
		if known := fd.Enum().Values().ByNumber(v.Enum()); known != nil {
			return numbered(string(known.Name()), int32(v.Enum())), nil
		}
		return int64(v.Enum()), nil
	case protoreflect.BoolKind:
		return v.Bool(), nil
	case protoreflect.StringKind:
		return v.String(), nil
	case protoreflect.BytesKind:
		return append([]byte{}, v.Bytes()...), nil
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return v.Float(), nil
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind, protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		if v.Uint() > math.MaxInt64 {
			return v.Uint(), nil
		}
		return int64(v.Uint()), nil
	}
	return v.Int(), nil
}
