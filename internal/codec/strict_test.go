//go:build slow

package codec_test

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// into encodes in and decodes it into a new T. It returns the result and the ShapeError, if any.
func into[T any](t *testing.T, in any) (T, *codec.ShapeError) {
	t.Helper()
	b, err := codec.Marshal(in)
	require.NoError(t, err)
	var out T
	err = codec.Unmarshal(b, &out)
	var shape *codec.ShapeError
	if err != nil {
		require.ErrorAs(t, fmt.Errorf("state: %w", err), &shape)
	}
	return out, shape
}

func refuses[T any](t *testing.T, in any, path, why string) {
	t.Helper()
	out, err := into[T](t, in)
	if assert.NotNil(t, err, "%v became %v", in, out) {
		assert.Equal(t, path, err.Path)
		assert.Contains(t, err.Why, why)
	}
}

func accepts[T any](t *testing.T, in any, want T) {
	t.Helper()
	out, err := into[T](t, in)
	if assert.Nil(t, err, "%v into a %T", in, want) {
		assert.Equal(t, want, out)
	}
}

func TestStrict_Paths(t *testing.T) {
	type seat struct {
		Name string
		Gold int8
	}
	type game struct {
		Players []seat
		Hands   map[int][]uint8
		Scores  map[string]uint16
		Host    *seat
		Short   int8 `msgpack:"s"`
		Pair    [2]seat
	}
	type m = map[string]any
	for _, tt := range []struct {
		in        any
		path, why string
	}{
		{m{"Players": []any{m{}, m{}, m{"Name": "a", "Silver": 1}}}, "Players[2].Silver", "stored, but the type has no such field"},
		{m{"Players": []any{m{}, m{"Gold": 1000}}}, "Players[1].Gold", "the stored number does not fit int8"},
		{m{"Players": m{}}, "Players", "a map is stored, but the type is []codec_test.seat"},
		{m{"Scores": m{"a b": -1}}, "Scores[...]", "the stored number does not fit uint16"},
		{m{"Scores": map[int]int{7: 1}}, "Scores[...]", "an integer is stored, but the type is string"},
		{m{"Hands": map[int]any{3: m{}}}, "Hands[...]", "a map is stored, but the type is []uint8"},
		{m{"Host": m{"Gold": 0.5}}, "Host.Gold", "the stored number does not fit int8"},
		{m{"Host": m{"Gold": "1"}}, "Host.Gold", "a string is stored, but the type is int8"},
		{m{"s": 128}, "s", "the stored number does not fit int8"},
		{m{"Pair": []any{m{}, m{"x": nil}}}, "Pair[1].x", "no such field"},
		{m{"Pair": []any{m{}, m{}, m{}}}, "Pair", "3 elements are stored, but the type is [2]codec_test.seat"},
		{m{"Coins": nil}, "Coins", "no such field"},
		{[]any{1}, "", "an array is stored, but the type is codec_test.game"},
		{5, "", "an integer is stored"},
	} {
		refuses[game](t, tt.in, tt.path, tt.why)
	}
	refuses[map[string][]game](t, m{"a": []any{m{"s": 1, "S": 1}}}, "[...][0].S", "no such field")
	refuses[[]int8](t, []int{1, 2, -129}, "[2]", "the stored number does not fit int8")
}

// A number decodes into any numeric type that can represent it exactly, and into no other. The
// expected result is computed from the numbers alone.
func TestStrict_Numbers(t *testing.T) {
	numbers := []any{
		0, 1, -1, 127, 128, -128, -129, 255, 256, 32767, 32768, -32768, -32769, 65535, 65536, 1<<24 - 1, 1 << 24, 1<<24 + 1, math.MaxInt32, int64(math.MaxInt32 + 1), math.MinInt32, int64(math.MinInt32 - 1),
		int64(math.MaxUint32), int64(math.MaxUint32 + 1), int64(1 << 53), int64(1<<53 + 1), int64(1<<53 + 2), int64(-(1<<53 + 1)), int64(math.MaxInt64), int64(math.MinInt64), uint64(1 << 63), uint64(math.MaxUint64), uint64(math.MaxUint64 - 2047),
		0.0, 0.5, -0.5, 3.0, -3.0, 300.0, 1e10, 1e300, -1e300, math.MaxFloat32, 0.1, float32(0.1), 9223372036854775807.0, 9223372036854774784.0, -9223372036854775808.0, 18446744073709551615.0,
		math.Inf(1), math.Inf(-1), math.SmallestNonzeroFloat64, math.SmallestNonzeroFloat32,
	}
	types := []reflect.Type{
		reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](), reflect.TypeFor[int64](), reflect.TypeFor[int](), reflect.TypeFor[suitKind](),
		reflect.TypeFor[uint8](), reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](), reflect.TypeFor[uint](), reflect.TypeFor[float32](), reflect.TypeFor[float64](),
	}
	for _, n := range numbers {
		b, err := codec.Marshal(n)
		require.NoError(t, err)
		for _, typ := range types {
			want := reflect.New(typ).Elem()
			same := converts(reflect.ValueOf(n), want)
			got := reflect.New(typ)
			err := codec.Unmarshal(b, got.Interface())
			if !same {
				var shape *codec.ShapeError
				assert.ErrorAs(t, err, &shape, "%T %v into %v gave %v", n, n, typ, got.Elem())
				continue
			}
			if assert.NoError(t, err, "%T %v into %v", n, n, typ) {
				assert.Equal(t, want.Interface(), got.Elem().Interface(), "%T %v into %v", n, n, typ)
			}
		}
	}
}

type suitKind int16

// converts assigns from to to, and reports whether the value was preserved, by comparing decimal
// digits.
func converts(from, to reflect.Value) bool {
	text := func(v reflect.Value) string {
		switch {
		case v.CanFloat():
			return fmt.Sprintf("%.1100f", v.Float())
		case v.CanUint():
			return fmt.Sprintf("%d.%01100d", v.Uint(), 0)
		}
		return fmt.Sprintf("%d.%01100d", v.Int(), 0)
	}
	if from.CanFloat() && !to.CanFloat() && (math.Abs(from.Float()) > 1e19 || math.IsInf(from.Float(), 0)) {
		return false // the conversion would be undefined
	}
	to.Set(from.Convert(to.Type()))
	return text(from) == text(to)
}

// TestStrict_Kinds tries every pair of kinds. Except for nil, a value decodes only into its own
// kind.
func TestStrict_Kinds(t *testing.T) {
	values := []any{true, 1, "a", []byte("a"), time.Unix(1, 0).UTC(), []int{1}, map[string]int{"a": 1}, struct{ A int }{1}}
	for i, v := range values {
		b, err := codec.Marshal(v)
		require.NoError(t, err)
		for j, w := range values {
			got := reflect.New(reflect.TypeOf(w))
			err := codec.Unmarshal(b, got.Interface())
			if i == j {
				require.NoError(t, err)
				assert.Equal(t, v, got.Elem().Interface())
				continue
			}
			var shape *codec.ShapeError
			if m := min(i, j); m == 6 { // a map and a struct with the same names
				continue
			}
			assert.ErrorAs(t, err, &shape, "%T into %T", v, w)
		}
		got := reflect.New(reflect.TypeOf(v))
		require.NoError(t, codec.Unmarshal([]byte{0xc0}, got.Interface()))
		assert.True(t, got.Elem().IsZero(), "nil is the zero value of a %T", v)
	}
}

func TestStrict_Structs(t *testing.T) {
	type two struct{ A, B int }
	accepts(t, map[string]any{"B": 2}, two{0, 2})
	accepts(t, map[string]any{"A": nil, "B": 2}, two{0, 2})
	accepts(t, struct{ B, A int }{2, 1}, two{1, 2})
	refuses[two](t, map[int]int{1: 1}, "", "a map with integer keys is stored")

	accepts(t, []any{1, "x"}, arrayed{A: 1, B: "x"})
	accepts(t, []any{1}, arrayed{A: 1})
	accepts(t, map[string]any{"B": "x"}, arrayed{B: "x"})
	refuses[arrayed](t, []any{1, "x", 2}, "[2]", "stored, but the type has no such field")
	refuses[arrayed](t, []any{1, 2}, "B", "an integer is stored")
	refuses[two](t, []any{1, 2}, "", "an array is stored")

	type aliased struct {
		Coins int `msgpack:"Coins,alias:Gold"`
	}
	accepts(t, map[string]int{"Gold": 5}, aliased{5})
	refuses[aliased](t, map[string]int{"Gold": 5, "Coins": 6}, "Coins", "stored twice")
	var twice two
	assert.ErrorContains(t, codec.Unmarshal([]byte{0x82, 0xa1, 'A', 1, 0xa1, 'A', 1}, &twice), "A: stored twice")
	var ints map[int]int
	assert.ErrorContains(t, codec.Unmarshal([]byte{0x82, 1, 1, 0xcc, 1, 1}, &ints), "the same key is stored twice")
}

// If a type's own decoding method rejects the stored value, the error is a ShapeError that has the
// path and wraps the method's error.
func TestStrict_OwnMethods(t *testing.T) {
	type game struct{ Hosts []netip.Addr }
	refuses[game](t, map[string]any{"Hosts": []any{nil, []byte{1, 2}}}, "Hosts[1]", "unexpected slice size")
	type spill struct{ G map[int]*spiller }
	b, err := codec.Marshal(map[string]any{"G": map[int]any{4: []byte("a")}})
	require.NoError(t, err)
	err = codec.Unmarshal(b, new(spill))
	require.ErrorIs(t, err, errSpilled)
	var shape *codec.ShapeError
	require.ErrorAs(t, err, &shape)
	assert.Equal(t, "G[...]", shape.Path)
}

type spiller struct{ A int }

func (spiller) MarshalBinary() ([]byte, error)  { return []byte("a"), nil }
func (*spiller) UnmarshalBinary(b []byte) error { return errSpilled }

// Drop is called for exactly those stored fields that the type lacks, and a field is skipped only
// if Drop allows it.
func TestDecoder_Drop(t *testing.T) {
	type seat struct{ Name string }
	type game struct {
		Players []seat
		ByName  map[string]*seat
		Turn    int
	}
	in := map[string]any{
		"Players": []any{map[string]any{"Name": "a", "Gold": []any{1, map[string]any{"x": "y"}}}, map[string]any{"Gold": "2", "Name": "b"}},
		"ByName":  map[string]any{"c": map[string]any{"Name": "c", "Deep": map[int]any{1: time.Now(), 300: 1.5}}},
		"Old":     make([]byte, 70000), "Turn": 3,
	}
	b, err := codec.Marshal(in)
	require.NoError(t, err)
	asked := map[string]int{}
	d := codec.Decoder{Drop: func(path string) bool { asked[path]++; return true }}
	for range 2 {
		var got game
		require.NoError(t, d.Unmarshal(b, &got))
		assert.Equal(t, game{[]seat{{"a"}, {"b"}}, map[string]*seat{"c": {"c"}}, 3}, got)
	}
	assert.Equal(t, map[string]int{"Players.Gold": 4, "ByName.Deep": 2, "Old": 2}, asked)

	for _, kept := range []struct{ drop, path string }{{"Players.Gold", "Players[0].Gold"}, {"ByName.Deep", "ByName[...].Deep"}, {"Old", "Old"}} {
		d.Drop = func(path string) bool { return path != kept.drop }
		var shape *codec.ShapeError
		require.True(t, errors.As(d.Unmarshal(b, new(game)), &shape))
		assert.Equal(t, kept.path, shape.Path)
	}
	d.Drop = nil
	assert.Error(t, d.Unmarshal(b, new(game)))
}

// In a recursive type, Drop receives the shortest path to a field, which is the one that
// CompareShapes reports.
func TestDecoder_DropInARing(t *testing.T) {
	type old struct {
		Name string
		Kids []old
		By   map[string]*struct{ Only *old }
	}
	type now struct {
		Kids []now
		By   map[string]*struct{ Only *now }
	}
	leaf := old{Name: "leaf"}
	in := old{Name: "root", Kids: []old{{Name: "kid", Kids: []old{leaf}}}, By: map[string]*struct{ Only *old }{"a": {&old{Kids: []old{leaf}}}}}
	b, err := codec.Marshal(in)
	require.NoError(t, err)
	changes, err := codec.CompareShapes(shapeOf[old](), shapeOf[now]())
	require.NoError(t, err)
	assert.Equal(t, []codec.Change{{Path: "Name", What: codec.Gone, From: "string"}}, changes)
	d := codec.Decoder{Drop: func(path string) bool { return path == "Name" }}
	var got now
	require.NoError(t, d.Unmarshal(b, &got))
	assert.Len(t, got.Kids[0].Kids, 1)
}
