package protobuf

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// eachUnknown calls fn for each field in raw, which holds a message's unknown fields in wire
// format. The argument declared tells whether md has a field with that number.
func eachUnknown(md protoreflect.MessageDescriptor, raw []byte, fn func(field []byte, declared bool) error) error {
	for len(raw) > 0 {
		number, _, n := protowire.ConsumeField(raw)
		if n < 0 {
			return atField(unknownKey, fmt.Errorf("the unknown fields are not in wire format: %w", protowire.ParseError(n)))
		}
		if err := fn(raw[:n], fieldByNumber(md, number) != nil); err != nil {
			return atField(unknownKey, err)
		}
		raw = raw[n:]
	}
	return nil
}

// mergeUnknown adds raw, the stored unknown fields of a message, to m. A field that m's type has
// since declared is parsed into that field. The others are kept byte for byte as unknown fields.
func mergeUnknown(m protoreflect.Message, raw []byte) error {
	return eachUnknown(m.Descriptor(), raw, func(field []byte, declared bool) error {
		if declared {
			return proto.UnmarshalOptions{Merge: true, AllowPartial: true, RecursionLimit: maxDepth}.Unmarshal(field, m.Interface())
		}
		m.SetUnknown(append(m.GetUnknown(), field...))
		return nil
	})
}
