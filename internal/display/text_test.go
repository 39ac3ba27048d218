package display

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display/testdata/decimal"
)

func unhex(s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		panic(err)
	}
	return b
}

const (
	uuidHex     = "6ba7b8109dad11d180b400c04fd430c8"
	uuidString  = "6ba7b810-9dad-11d1-80b4-00c04fd430c8"
	decimalName = "github.com/shopspring/decimal.Decimal"
)

// The bytes are what MarshalBinary of each package returns.
var knownValues = []struct {
	name, hex string
	want      any
}{
	{"github.com/google/uuid.UUID", uuidHex, uuidString},
	{"github.com/google/uuid.NullUUID", uuidHex, uuidString},
	{"github.com/gofrs/uuid/v5.UUID", uuidHex, uuidString},
	{"github.com/satori/go.uuid.UUID", uuidHex, uuidString},
	{"uuid.UUID", uuidHex, uuidString},
	{"github.com/google/uuid.UUID", "00ff", nil},
	{"example.com/game.UUID", uuidHex, nil},
	{"github.com/oklog/ulid/v2.ULID", "01563e3ab5d3d6764c61efb99302bd5b", "01ARZ3NDEKTSV4RRFFQ69G5FAV"},
	{decimalName, "fffffffe0204e2", Number("12.5")},
	{decimalName, "fffffffe0304b0", Number("-12")},
	{decimalName, "fffffffb0207", Number("0.00007")},
	{decimalName, "ffffffff0207", Number("0.7")},
	{decimalName, "000000030207", Number("7000")},
	{decimalName, "00000000", Number("0")},
	{decimalName, "7fffffff02", Number("0")},
	{decimalName, "7fffffff0207", Number("7e2147483647")},
	{decimalName, "800000000307", Number("-7e-2147483648")},
	{decimalName, "0000000002" + strings.Repeat("ff", maxCoefficient), nil},
	{decimalName, "00000000ff01", nil},
	{decimalName, "0001", nil},
	{"example.com/decimal.Decimal", "31322e35", "12.5"},
	{"net/netip.Addr", "c00002", nil},
	{"net/netip.Addr", "fe800000000000000000000000000001ff", nil}, // the zone is not UTF-8
	{"net/netip.Prefix", "c0000207fe", nil},
	{"example.com/game.Card", "1b5b324a", nil}, // clears a terminal
	{"example.com/game.Card", "c29b324a", nil},
	{"", "313233", nil},
	{"", "7b7b", nil},
}

func TestText_WithoutTypes(t *testing.T) {
	for _, c := range knownValues {
		assert.Equal(t, c.want, text(&codec.Leaf{Name: c.name}, unhex(c.hex)), "%s %.40s", c.name, c.hex)
	}
}

func FuzzText(f *testing.F) {
	for _, c := range knownValues {
		f.Add(c.name, unhex(c.hex))
	}
	f.Fuzz(func(t *testing.T, name string, b []byte) {
		if v := text(&codec.Leaf{Name: name}, b); v != nil {
			s := fmt.Sprint(v)
			assert.True(t, utf8.ValidString(s))
			assert.LessOrEqual(t, len(s), 4*len(b)+maxZeros+10)
		}
	})
}

func TestText_WrappedDecimal(t *testing.T) {
	type money struct{ decimal.Decimal }
	assert.Equal(t, "100", ofType(money{}, unhex("00000002")))
	assert.IsType(t, []byte{}, ofType(money{}, unhex("00100000")), "a huge exponent must not reach String")
}

type card struct{ rank, suit byte }

func (c card) MarshalText() ([]byte, error) { return []byte{c.rank, c.suit}, nil }

func (c *card) UnmarshalText(b []byte) error { c.rank, c.suit = b[0], b[1]; return nil }

// dice has a binary form that only its own methods can read.
type dice struct{ a, b byte }

func (d dice) MarshalBinary() ([]byte, error) { return []byte{d.a, d.b}, nil }

func (d *dice) UnmarshalBinary(b []byte) error {
	if len(b) != 2 {
		return errors.New("want two dice")
	}
	d.a, d.b = b[0], b[1]
	return nil
}

func (d dice) String() string {
	if d.a == 0 {
		panic("not rolled")
	}
	return fmt.Sprint("sum ", d.a+d.b)
}

// both returns the readable form of v twice: given its type, and given only its shape.
func both(t *testing.T, v any) (typed, untyped any) {
	t.Helper()
	b, err := codec.Marshal(v)
	require.NoError(t, err)
	doc, err := codec.Document(b)
	require.NoError(t, err)
	typed = ofType(v, doc)
	untyped = codec.OutlineOfShape(codec.Shape(reflect.TypeOf(v))).ReplaceBytes(doc, text)
	again, err := codec.Document(b)
	require.NoError(t, err)
	assert.Equal(t, again, doc, "the document was modified")
	return typed, untyped
}

func TestText_Values(t *testing.T) {
	same := struct{}{}
	for _, c := range []struct{ value, typed, untyped any }{
		{big.NewInt(-987654321), Number("-987654321"), same},
		{big.NewRat(1, 3), "1/3", same},
		{big.NewFloat(1.5e100), Number("1.5e+100"), same},
		{netip.MustParseAddr("65.66.67.68"), "65.66.67.68", same},
		{new(netip.MustParseAddr("fe80::1%eth0")), "fe80::1%eth0", same},
		{netip.Addr{}, "", same},
		{netip.MustParseAddrPort("[::1]:80"), "[::1]:80", same},
		{netip.MustParsePrefix("10.0.0.0/8"), "10.0.0.0/8", same},
		{net.ParseIP("192.0.2.7"), "192.0.2.7", same},
		{&url.URL{Scheme: "https", Host: "example.com", Path: "/a b"}, "https://example.com/a%20b", same},
		{json.RawMessage(` {"a":1}`), ` {"a":1}`, same},
		{json.RawMessage(`12`), "12", []byte("12")},
		{[]byte("plain"), []byte("plain"), same},
		{[2]byte{'o', 'k'}, []byte("ok"), same},
		{card{'7', 'H'}, "7H", same},
		{card{0xff, 0xfe}, []byte{0xff, 0xfe}, same},
		{dice{2, 3}, "sum 5", []byte{2, 3}},
		{dice{0, 3}, []byte{0, 3}, same},
		{net.HardwareAddr{0, 1, 2, 3, 4, 5}, "00:01:02:03:04:05", []byte{0, 1, 2, 3, 4, 5}},
	} {
		if c.untyped == same {
			c.untyped = c.typed
		}
		typed, untyped := both(t, c.value)
		assert.Equal(t, c.typed, typed, "%T with its type", c.value)
		assert.Equal(t, c.untyped, untyped, "%T with its shape", c.value)
	}
}

type (
	branches []branch
	branch   struct {
		Card card
		Kids branches
	}
	link struct {
		Card *card
		Next *link
	}
	tuple struct {
		//lint:ignore U1000 its tag says how the type is stored
		_msgpack struct{} `msgpack:",as_array"`
		Raw      []byte
		Card     card
	}
	Embedded struct{ Top card }
	nested   struct {
		Embedded
		Renamed card `msgpack:"r"`
		Array   [1]card
		Names   map[string]card
		Seats   map[int][]card
		Large   map[uint64]card
		Tree    branches
		List    link
		Tuple   tuple
		Any     any
	}
)

func TestText_Paths(t *testing.T) {
	type object = map[string]any
	c := card{'7', 'H'}
	typed, untyped := both(t, nested{
		Embedded{c}, c, [1]card{c}, map[string]card{"a": c}, map[int][]card{1: {c}}, map[uint64]card{1 << 63: c},
		branches{{c, branches{{c, nil}}}}, link{nil, &link{&c, nil}}, tuple{Raw: []byte("7H"), Card: c}, []byte("7H"),
	})
	want := object{
		"Top": "7H", "r": "7H", "Array": []any{"7H"}, "Names": object{"a": "7H"},
		"Seats": map[int64]any{1: []any{"7H"}}, "Large": map[uint64]any{1 << 63: "7H"},
		"Tree":  []any{object{"Card": "7H", "Kids": []any{object{"Card": "7H", "Kids": nil}}}},
		"List":  object{"Card": nil, "Next": object{"Card": "7H", "Next": nil}},
		"Tuple": []any{[]byte("7H"), "7H"}, "Any": []byte("7H"),
	}
	assert.Equal(t, want, typed)
	assert.Equal(t, want, untyped)
}

type action interface{ act() }

type combo struct {
	Card card
	Then action
}

func (combo) act() {}

func TestText_InterfacesAndKeys(t *testing.T) {
	type object = map[string]any
	require.NoError(t, codec.RegisterType("combo", reflect.TypeFor[combo]()))
	c := card{'7', 'H'}
	v := struct {
		Next  action
		Extra any
		Seen  map[netip.Addr]card
	}{combo{c, combo{c, nil}}, []any{combo{c, nil}}, map[netip.Addr]card{netip.MustParseAddr("::1"): c}}
	last := object{"$type": "combo", "$value": object{"Card": "7H", "Then": nil}}
	want := object{
		"Next":  object{"$type": "combo", "$value": object{"Card": "7H", "Then": last}},
		"Extra": []any{last},
		"Seen":  object{"::1": "7H"},
	}
	typed, untyped := both(t, v)
	assert.Equal(t, want, typed)
	assert.Equal(t, want, untyped)

	b, err := codec.Marshal(v.Next)
	require.NoError(t, err)
	ordered, err := codec.Ordered(b)
	require.NoError(t, err)
	assert.NotContains(t, fmt.Sprint(ofType(v.Next, ordered)), fmt.Sprint([]byte("7H")), "in the inspector's form")
}

func TestDiff(t *testing.T) {
	document := func(d dice, c card) Document {
		v := map[string][]struct {
			Dice dice
			Card card
		}{"a": {{d, c}}}
		doc, err := codec.Normalize(v)
		require.NoError(t, err)
		return Document{doc, ofType(v, doc)}
	}
	a := document(dice{2, 3}, card{'7', 'H'})
	assert.Empty(t, Diff(a, a, 10))
	assert.Equal(t, []string{`a[0].Card: "7H" != "8H"`, `a[0].Dice: "sum 5" != "sum 6"`},
		Diff(a, document(dice{3, 3}, card{'8', 'H'}), 10))
	assert.Equal(t, []string{"a[0].Dice: 0x0203 != 0x0104"}, Diff(a, document(dice{1, 4}, card{'7', 'H'}), 10),
		"the same text must not hide a difference")
}
