package protobuf

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/protobuf/internal/testpb"
)

type generator struct{ *rand.Rand }

func pick[T any](g generator, values ...T) T { return values[g.IntN(len(values))] }

func (g generator) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch fd := fields.Get(i); {
		case depth == 0 || g.IntN(2) == 0:
		case fd.IsMap():
			entries := m.Mutable(fd).Map()
			for range g.IntN(4) {
				entries.Set(g.value(fd.MapKey(), protoreflect.Value{}, 0).MapKey(), g.value(fd.MapValue(), entries.NewValue(), depth))
			}
		case fd.IsList():
			list := m.Mutable(fd).List()
			for range g.IntN(3) {
				list.Append(g.value(fd, list.NewElement(), depth))
			}
		default:
			m.Set(fd, g.value(fd, m.NewField(fd), depth))
		}
	}
	if g.IntN(4) == 0 {
		tag := protowire.AppendTag(nil, protowire.Number(500+g.IntN(9)), protowire.Fixed64Type)
		m.SetUnknown(protowire.AppendFixed64(tag, g.Uint64()))
	}
}

func (g generator) value(fd protoreflect.FieldDescriptor, empty protoreflect.Value, depth int) protoreflect.Value {
	bits := pick(g, 0, 1, 2, math.MaxUint64, 1<<63, 1<<63-1, 1<<31, g.Uint64())
	float := pick(g, 0, math.Copysign(0, -1), math.NaN(), math.Inf(1), 3, g.NormFloat64())
	text := pick(g, "", "$", "$type", `\`, `\$`, "true", "#unknown", "HEARTS#1", "ü", "\xff")
	switch fd.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		g.fill(empty.Message(), depth-1)
		return empty
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(bits))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(bits&1 == 1)
	case protoreflect.StringKind:
		return protoreflect.ValueOf(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(text))
	case protoreflect.FloatKind:
		return protoreflect.ValueOf(float32(float))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(float)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return protoreflect.ValueOf(int32(bits))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoreflect.ValueOf(uint32(bits))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOf(bits)
	}
	return protoreflect.ValueOf(int64(bits))
}

func TestRoundTrip_Random(t *testing.T) {
	for seed := range uint64(500) {
		g := generator{rand.New(rand.NewPCG(seed, 1))}
		for _, m := range []proto.Message{&testpb.Everything{}, &testpb.Legacy{}, &structpb.Value{}, &descriptorpb.FileDescriptorProto{}} {
			g.fill(m.ProtoReflect(), 4)
			roundTrip(t, m)
		}
	}
}

// FuzzWire checks that any message that a client can send is stored without loss.
func FuzzWire(f *testing.F) {
	for _, m := range []proto.Message{everything(), legacy()} {
		b, err := proto.MarshalOptions{AllowPartial: true, Deterministic: true}.Marshal(m)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, wire []byte) {
		for _, m := range []proto.Message{&testpb.Everything{}, &testpb.Legacy{}} {
			if (proto.UnmarshalOptions{AllowPartial: true, RecursionLimit: maxDepth / 4}).Unmarshal(wire, m) == nil {
				roundTrip(t, m)
			}
		}
	})
}

// FuzzStored checks that corrupt data is rejected without a panic, or else loads as a message that
// can be stored again.
func FuzzStored(f *testing.F) {
	for _, m := range []proto.Message{everything(), legacy()} {
		b, err := codec.Marshal(m)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, stored []byte) {
		doc, err := codec.Document(stored)
		if err != nil {
			return
		}
		for _, m := range []proto.Message{&testpb.Everything{}, &testpb.Legacy{}} {
			if fromDocument(doc, m) != nil { // not through the codec, which recovers from panics
				continue
			}
			if _, err := toDocument(m); err != nil {
				require.ErrorIs(t, err, errTooDeep) // by way of the unknown fields
				continue
			}
			roundTrip(t, m)
		}
	})
}
