package protobuf

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// unknownKey is the key of a message's unknown fields, which are stored in wire format.
const unknownKey = "#unknown"

// fieldKey returns the key under which a field is stored: "name#number", or "[full.name]#number"
// for an extension.
func fieldKey(fd protoreflect.FieldDescriptor) string {
	if fd.IsExtension() {
		return numbered("["+string(fd.FullName())+"]", int32(fd.Number()))
	}
	return numbered(string(fd.Name()), int32(fd.Number()))
}

func numbered(name string, number int32) string { return name + "#" + strconv.Itoa(int(number)) }

// numberIn returns the number in a text of the form "name#number".
func numberIn(text string) (number int32, ok bool) {
	_, digits, _ := strings.Cut(text, "#")
	n, err := strconv.ParseInt(digits, 10, 32)
	return int32(n), err == nil
}

// fieldByKey returns the field that a key refers to, or nil.
func fieldByKey(md protoreflect.MessageDescriptor, key string) protoreflect.FieldDescriptor {
	if n, ok := numberIn(key); ok {
		return fieldByNumber(md, protoreflect.FieldNumber(n))
	}
	return md.Fields().ByName(protoreflect.Name(key))
}

// fieldByNumber returns the field or registered extension of md that has the number n, or nil.
func fieldByNumber(md protoreflect.MessageDescriptor, n protoreflect.FieldNumber) protoreflect.FieldDescriptor {
	if fd := md.Fields().ByNumber(n); fd != nil || !md.ExtensionRanges().Has(n) {
		return fd
	}
	xt, err := protoregistry.GlobalTypes.FindExtensionByNumber(md.FullName(), n)
	if err != nil {
		return nil
	}
	return xt.TypeDescriptor()
}

// escapeKey prefixes a map key with a backslash if it starts with "$" or with a backslash. Package
// codec reserves the keys that start with "$". Removing one leading backslash restores the key.
func escapeKey(key string) string {
	if strings.HasPrefix(key, "$") || strings.HasPrefix(key, `\`) {
		return `\` + key
	}
	return key
}
