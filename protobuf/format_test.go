package protobuf

import (
	"encoding/hex"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/protobuf/internal/testpb"
)

type object = map[string]any

// roundTrip checks that m is loaded as it was stored, and returns the stored bytes.
func roundTrip(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := codec.Marshal(m)
	require.NoError(t, err)
	got := m.ProtoReflect().New().Interface()
	require.NoError(t, codec.Unmarshal(b, got))
	require.True(t, proto.Equal(m, got), "stored %v\nloaded %v", m, got)
	again, err := codec.Marshal(got)
	require.NoError(t, err)
	require.Equal(t, b, again)
	return b
}

// convert stores a message or document and loads it into another message.
func convert(t *testing.T, from any, to proto.Message) error {
	t.Helper()
	b, err := codec.Marshal(from)
	require.NoError(t, err)
	return codec.Unmarshal(b, to)
}

func everything() *testpb.Everything {
	m := &testpb.Everything{
		Bool: true, Int32: math.MinInt32, Sint32: -3, Sfixed32: 4, Int64: math.MinInt64, Sint64: -6, Sfixed64: 7,
		Uint32: math.MaxUint32, Fixed32: 9, Uint64: math.MaxUint64, Fixed64: 11,
		Float: 0.1, Double: math.Copysign(0, -1), Text: "text", Bytes: []byte{0, 0xff}, Suit: testpb.Suit_JOKER,
		Child:       &testpb.Everything{Move: &testpb.Everything_Pass{}, ByUint: map[uint64]testpb.Suit{1: 1}},
		OptionalInt: new(int32), OptionalBytes: []byte{},
		Suits:  []testpb.Suit{0, 2, 99},
		Cards:  []*testpb.Card{{Rank: 7, Suit: testpb.Suit_HEARTS}, {}},
		Blobs:  [][]byte{{}},
		ByName: map[string]*testpb.Card{"": {}, "$type": {Rank: 1}, `\$type`: {Rank: 2}, "a#1": {}},
		ByInt:  map[int32]string{-1: "a", 1: ""},
		ByUint: map[uint64]testpb.Suit{0: 0, math.MaxUint64: 1},
		ByBool: map[bool]float64{false: math.NaN(), true: math.Inf(-1)},
		Move:   &testpb.Everything_Play{Play: &testpb.Card{}},
		Any:    &anypb.Any{TypeUrl: "example.com/not.Linked", Value: []byte{8, 1}},
	}
	m.ProtoReflect().SetUnknown([]byte{0xa0, 0x06, 0x01}) // field 100
	return m
}

func legacy() *testpb.Legacy {
	m := &testpb.Legacy{Name: new("anonymous"), Seat: &testpb.Legacy_Seat{Number: new(int32(2))}}
	proto.SetExtension(m, testpb.E_Bonus, int32(0))
	proto.SetExtension(m, testpb.E_Friends, []*testpb.Legacy{{Id: new(int32(1)), Name: new("\xff")}})
	return m
}

// The files in testdata are what databases contain. They must never change.
func TestFormat_Golden(t *testing.T) {
	for name, m := range map[string]proto.Message{"everything": everything(), "legacy": legacy()} {
		text, err := os.ReadFile("testdata/" + name + ".hex")
		require.NoError(t, err)
		assert.Equal(t, strings.Join(strings.Fields(string(text)), ""), hex.EncodeToString(roundTrip(t, m)), name)
	}
}

func TestFormat_Document(t *testing.T) {
	doc, err := codec.Normalize(legacy())
	require.NoError(t, err)
	assert.Equal(t, object{
		"name#2": "anonymous", "seat#3": object{"number#4": int64(2)},
		"[savepoint.test.bonus]#100":   int64(0),
		"[savepoint.test.friends]#101": []any{object{"id#1": int64(1), "name#2": "\xff"}},
	}, doc)

	doc, err = codec.Normalize(everything())
	require.NoError(t, err)
	assert.Equal(t, []any{"SUIT_UNSPECIFIED#0", "SPADES#2", int64(99)}, doc.(object)["suits#20"])
	assert.Equal(t, object{"": object{}, `\$type`: object{"rank#1": int64(1)}, `\\$type`: object{"rank#1": int64(2)}, "a#1": object{}},
		doc.(object)["by_name#23"])
}

func TestEvolution_Compatible(t *testing.T) {
	card := &testpb.Card{Rank: 7, Suit: testpb.Suit_SPADES}
	card.ProtoReflect().SetUnknown([]byte{0x1a, 3, 'A', 'n', 'n'}) // field 3, from a newer client
	for _, c := range []struct {
		from any
		want proto.Message
	}{
		{card, &testpb.RenamedCard{Value: 7, Color: testpb.RenamedCard_BLACK, Owner: "Ann"}},
		{&testpb.Card{Rank: 7}, &testpb.ShortCard{Rank: 7}},
		{object{"suit#1": "SPADES#2", "rank#2": 1}, &testpb.Card{Rank: 2, Suit: testpb.Suit_HEARTS}},
		{object{"rank": 7, "suit": "SPADES", "gone#9": nil}, &testpb.Card{Rank: 7, Suit: testpb.Suit_SPADES}},
		{
			object{"a#14": []byte("a"), "b#15": "b", "suit#20": "HEARTS#1", "double": 3},
			&testpb.Everything{Text: "a", Bytes: []byte("b"), Suits: []testpb.Suit{1}, Double: 3},
		},
	} {
		got := c.want.ProtoReflect().New().Interface()
		require.NoError(t, convert(t, c.from, got))
		assert.True(t, proto.Equal(c.want, got), "want %v, got %v", c.want, got)
	}
}

func TestEvolution_Errors(t *testing.T) {
	assert.ErrorContains(t, convert(t, &testpb.Card{Suit: 1}, &testpb.ShortCard{}),
		"suit#2: savepoint.test.ShortCard has no such field: declare it again")
	for want, doc := range map[string]object{
		"cards#21[0].rank#1: cannot load the stored int64 as int32": {"cards#21": []any{object{"rank#1": int64(1 << 31)}}},
		"uint32#8: cannot load the stored int64 as uint32":          {"uint32#8": -1},
		"cannot load the stored uint64 as int64":                    {"int64#5": uint64(math.MaxUint64)},
		"cannot load the stored float64 as float":                   {"float#12": 0.1},
		"cannot load a list as string":                              {"text#14": []any{"a", "b"}},
		`cannot load the stored string as savepoint.test.Suit`:      {"suit#16": "CLUBS"},
		"cannot load the stored int64 as savepoint.test.Everything": {"child#17": 1},
		`by_bool#26[...]: cannot load the stored string as bool`:    {"by_bool#26": object{"yes": 1}},
		"with and without a leading backslash":                      {"by_name#23": object{"a": object{}, `\a`: object{}}},
		"field 2 is stored under two names":                         {"a#2": 0, "b#2": 1},
		"oneof move can hold only one":                              {"pass#27": false, "say#29": "hi"},
		"#unknown: the unknown fields are not in wire format":       {"#unknown": []byte{0x80}},
	} {
		assert.ErrorContains(t, convert(t, doc, &testpb.Everything{}), want)
	}
}

// An unknown field that the message declares is parsed by loading, so it is stored as parsed.
func TestEncode_DeclaredUnknownField(t *testing.T) {
	m := &testpb.Everything{Cards: []*testpb.Card{{}}}
	m.Cards[0].ProtoReflect().SetUnknown([]byte{0x08, 7})
	b, err := codec.Marshal(m)
	require.NoError(t, err)
	assert.Equal(t, roundTrip(t, &testpb.Everything{Cards: []*testpb.Card{{Rank: 7}}}), b)
	assert.Zero(t, m.Cards[0].Rank, "the caller's message was modified")
}

func TestEncode_Limits(t *testing.T) {
	chain := &testpb.Everything{}
	for range maxDepth - 1 {
		chain = &testpb.Everything{Child: chain}
	}
	roundTrip(t, chain)
	_, err := codec.Marshal(&testpb.Everything{Child: chain})
	assert.ErrorContains(t, err, "child#17...child#17.child#17.child#17.child#17.child#17: nested deeper than 64 levels")
	_, err = codec.Marshal([]*testpb.Everything{chain})
	assert.ErrorContains(t, err, "deeper than 64", "the Go values around a message count too")

	cycle := &structpb.ListValue{}
	cycle.Values = []*structpb.Value{structpb.NewListValue(cycle), structpb.NewListValue(cycle)}
	_, err = codec.Marshal(cycle)
	assert.ErrorContains(t, err, "contain itself")

	row := &structpb.ListValue{}
	for range 10 {
		row.Values = append(row.Values, structpb.NewBoolValue(true))
	}
	_, err = (&encoder{values: maxValues - 5}).message(row.ProtoReflect(), 1)
	assert.ErrorIs(t, err, errTooLarge)
}

func TestEncode_RejectsWhatCannotBeLoaded(t *testing.T) {
	card := &testpb.Card{}
	card.ProtoReflect().SetUnknown([]byte{0x1a, 200})
	_, err := codec.Marshal(card)
	assert.ErrorContains(t, err, "not in wire format")

	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: new("secret.proto"), Dependency: []string{"legacy.proto"},
		Extension: []*descriptorpb.FieldDescriptorProto{{
			Name: new("secret"), Number: new(int32(150)), Extendee: new(".savepoint.test.Legacy"),
			Type:  descriptorpb.FieldDescriptorProto_TYPE_BOOL.Enum(),
			Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
		}},
	}, protoregistry.GlobalFiles)
	require.NoError(t, err)
	m := &testpb.Legacy{}
	proto.SetExtension(m, dynamicpb.NewExtensionType(file.Extensions().Get(0)), true)
	_, err = codec.Marshal(m)
	assert.ErrorContains(t, err, "[secret]#150: the extension is not registered")
}

func TestEmbeddingKeepsOtherFields(t *testing.T) {
	type wrapper struct {
		*testpb.Card
		Seat int
	}
	doc, err := codec.Normalize(wrapper{&testpb.Card{Rank: 7}, 2})
	require.NoError(t, err)
	assert.Equal(t, object{"Card": object{"rank#1": int64(7)}, "Seat": int64(2)}, doc)
}

func TestSchema(t *testing.T) {
	got := schemaOf(reflect.TypeFor[testpb.Everything]()) + schemaOf(reflect.TypeFor[testpb.Legacy]())
	for _, name := range []string{"child#17", "rank#1", "HEARTS#1", "type_url#1", "[savepoint.test.bonus]#100"} {
		assert.Contains(t, got, name)
	}
	assert.NotEmpty(t, codec.Schema(reflect.TypeFor[struct{ Hands map[int][]*testpb.Card }]()))
	assert.Empty(t, codec.Schema(reflect.TypeFor[struct{ Hands map[int][]string }]()))
}
