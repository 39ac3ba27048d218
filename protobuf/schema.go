package protobuf

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// schemaOf returns a text that lists every field and enum value in the .proto files that affects
// how the message type t is stored. The text does not depend on the order of the declarations.
func schemaOf(t reflect.Type) string {
	s := schema{seen: map[protoreflect.FullName]bool{}}
	s.message(reflect.New(t).Interface().(proto.Message).ProtoReflect().Descriptor())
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
	var fields []protoreflect.FieldDescriptor
	for i := range md.Fields().Len() {
		fields = append(fields, md.Fields().Get(i))
	}
	protoregistry.GlobalTypes.RangeExtensionsByMessage(md.FullName(), func(xt protoreflect.ExtensionType) bool {
		fields = append(fields, xt.TypeDescriptor())
		return true
	})
	for _, fd := range fields {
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
