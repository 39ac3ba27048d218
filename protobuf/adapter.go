package protobuf

import (
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/runtime/protoimpl"

	"github.com/liap-tui/savepoint/internal/codec"
)

func init() {
	a := &codec.Adapter{Handles: isMessage, ToDocument: toDocument, FromDocument: fromDocument,
		Messages: messagesOf, FromDocumentWithout: fromDocumentWithout}
	codec.AddAdapter(a)
	codec.SetSchema(a, schemaOf)
}

// isMessage reports whether t is a generated message. Implementing proto.Message is not enough: a
// struct that embeds a message does too, and its other fields would be lost.
func isMessage(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 &&
		t.Field(0).Type == reflect.TypeFor[protoimpl.MessageState]() &&
		reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
}

func toDocument(ptr any) (any, error) {
	m := ptr.(proto.Message).ProtoReflect()
	var e encoder
	doc, err := e.message(m, 1)
	if err == nil && e.unparsed {
		// The message has unknown fields that its type declares, and loading would parse those.
		// Store the parsed form, so that the message has the same document before and after it is
		// loaded.
		m = m.New()
		if err = new(decoder).message(doc, m); err == nil {
			doc, err = new(encoder).message(m, 1)
		}
	}
	if err != nil {
		return nil, err
	}
	return doc, nil
}

func fromDocument(doc, ptr any) error { return fromDocumentWithout(doc, ptr, nil) }

func fromDocumentWithout(doc, ptr any, drop func(path string) bool) error {
	return decoder{drop}.message(doc, ptr.(proto.Message).ProtoReflect())
}
