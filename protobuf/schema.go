package protobuf

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/liap-tui/savepoint/internal/codec"
)

// schemaOf returns a text that lists every field and enum value in the .proto files that affects
// how the message type t is stored. The text does not depend on the order of the declarations.
func schemaOf(t reflect.Type) string {
	s := schema{seen: map[protoreflect.FullName]bool{}}
	s.message(descriptorOf(t))
	slices.Sort(s.lines)
	return strings.Join(s.lines, "\n")
}

type schema struct {
	seen  map[protoreflect.FullName]bool
	lines []string
}

func (s *schema) message(md protoreflect.MessageDescriptor) {
	if s.seen[md.FullName()] {
		return
	}
	s.seen[md.FullName()] = true
	for _, fd := range fieldsOf(md) {
		typeName := fd.Kind().String()
		if fd.Message() != nil {
			typeName = string(fd.Message().FullName())
			s.message(fd.Message())
		} else if fd.Enum() != nil {
			typeName = string(fd.Enum().FullName())
			s.enum(fd.Enum())
		}
		s.lines = append(s.lines, fmt.Sprintln(md.FullName(), fieldKey(fd), typeName, fd.IsList(), fd.HasPresence()))
	}
}

func (s *schema) enum(ed protoreflect.EnumDescriptor) {
	if s.seen[ed.FullName()] {
		return
	}
	s.seen[ed.FullName()] = true
	for i := range ed.Values().Len() {
		v := ed.Values().ByNumber(ed.Values().Get(i).Number()) // of aliases, the first is stored
		s.lines = append(s.lines, fmt.Sprintln(ed.FullName(), numbered(string(v.Name()), int32(v.Number()))))
	}
}

// messagesOf lists the fields of the message type t, and of the messages that it can contain.
func messagesOf(t reflect.Type) codec.Messages { return appendMessages(nil, descriptorOf(t)) }

func appendMessages(all codec.Messages, md protoreflect.MessageDescriptor) codec.Messages {
	if all.Index(string(md.FullName())) >= 0 {
		return all
	}
	fields := map[int32]codec.MessageField{}
	all = append(all, codec.Message{Name: string(md.FullName()), Fields: fields,
		Reserved: func(n int32) bool { return md.ReservedRanges().Has(protoreflect.FieldNumber(n)) }})
	for _, fd := range fieldsOf(md) {
		f, held := codec.MessageField{Name: string(fd.Name())}, fd.Message()
		if fd.IsMap() {
			held = fd.MapValue().Message()
		}
		if held != nil {
			f.Holds, all = string(held.FullName()), appendMessages(all, held)
		}
		fields[int32(fd.Number())] = f
	}
	return all
}

func descriptorOf(t reflect.Type) protoreflect.MessageDescriptor {
	return reflect.New(t).Interface().(proto.Message).ProtoReflect().Descriptor()
}

// fieldsOf returns the fields and the registered extensions of md, ordered by number.
func fieldsOf(md protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	var fields []protoreflect.FieldDescriptor
	for i := range md.Fields().Len() {
		fields = append(fields, md.Fields().Get(i))
	}
	protoregistry.GlobalTypes.RangeExtensionsByMessage(md.FullName(), func(xt protoreflect.ExtensionType) bool {
		fields = append(fields, xt.TypeDescriptor())
		return true
	})
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	return fields
}
