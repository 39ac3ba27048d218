//go:build slow

package codec_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func normalize(v any) (any, error) { return codec.Normalize(v) }

func TestCompareShapes(t *testing.T) {
	type seat struct {
		Name string
		Gold int8
	}
	type rich struct {
		Name  string
		Coins int8
	}
	type game struct {
		Players []seat
		Hands   map[int][]string
		Turn    int
		At      time.Time
	}
	type kid struct {
		Name string
		Kids []kid
	}
	type kin struct {
		Age  int
		Kids []kin
	}
	gone := func(path, from string) codec.Change { return codec.Change{Path: path, What: codec.Gone, From: from} }
	added := func(path, to string) codec.Change { return codec.Change{Path: path, What: codec.Added, To: to} }
	retyped := func(path, from, to string) codec.Change {
		return codec.Change{Path: path, What: codec.Retyped, From: from, To: to}
	}
	for _, tt := range []struct {
		old, new string
		want     []codec.Change
	}{
		{shapeOf[game](), shapeOf[game](), nil},
		{shapeOf[seat](), shapeOf[rich](), []codec.Change{gone("Gold", "int8"), added("Coins", "int8")}},
		{shapeOf[seat](), shapeOf[struct {
			Name string
			C    int `msgpack:"Coins,alias:Gold"`
		}](), nil},
		{shapeOf[game](), shapeOf[struct {
			Players map[string]*rich
			Hands   map[int64][]*string
			Turn    int
		}](), []codec.Change{gone("At", "time"), retyped("Players", "[]{Gold:int8 Name:string}", "map[string]*{Coins:int8 Name:string}")}},
		{shapeOf[game](), shapeOf[struct {
			Players [][]rich
			Hands   map[int][]int
			Turn    string
			At      *time.Time
		}](), []codec.Change{retyped("Hands", "string", "int64"), retyped("Players", "{Gold:int8 Name:string}", "[]{Coins:int8 Name:string}"), retyped("Turn", "int64", "string")}},
		{shapeOf[map[string][]seat](), shapeOf[map[string][]rich](), []codec.Change{gone("Gold", "int8"), added("Coins", "int8")}},
		{shapeOf[struct{ A, B seat }](), shapeOf[struct{ A, B rich }](),
			[]codec.Change{gone("A.Gold", "int8"), added("A.Coins", "int8"), gone("B.Gold", "int8"), added("B.Coins", "int8")}},
		{shapeOf[kid](), shapeOf[kin](), []codec.Change{gone("Name", "string"), added("Age", "int64")}},
		{shapeOf[tree](), shapeOf[tree](), nil}, {shapeOf[tree](), shapeOf[[]int](), []codec.Change{retyped("", "^1", "int64")}},
		{shapeOf[struct{ A tree }](), shapeOf[struct {
			A tree
			B int
		}](), []codec.Change{added("B", "int64")}},
		{shapeOf[arrayed](), shapeOf[struct {
			_msgpack struct{} `msgpack:",as_array"`
			A        int
			B        string
			C        int8
		}](), []codec.Change{added("C", "int8")}},
		{shapeOf[arrayed](), shapeOf[struct {
			_msgpack struct{} `msgpack:",as_array"`
			B        string
		}](), []codec.Change{retyped("", "(A:int64 B:string)", "(B:string)")}},
		{shapeOf[map[int8]int](), shapeOf[map[int16]int](), nil}, {shapeOf[map[int16]int](), shapeOf[map[int8]int](), []codec.Change{retyped("", "map[int16]int64", "map[int8]int64")}},
		{shapeOf[keeper](), shapeOf[*keeper](), nil}, {shapeOf[*keeper](), shapeOf[*keeper](), nil},
		{shapeOf[keeper](), shapeOf[[]byte](), []codec.Change{retyped("", shapeOf[keeper](), "bytes")}},
		{shapeOf[generated](), shapeOf[struct {
			Any  any
			Text string
			When time.Time
		}](), []codec.Change{retyped("", shapeOf[generated](), "{Any:any Text:string When:time}")}},
	} {
		got, err := codec.CompareShapes(tt.old, tt.new)
		require.NoError(t, err)
		assert.Equal(t, tt.want, got, "%s\n%s", tt.old, tt.new)
	}
}

// Widening a type is not reported as a change, but the reverse is.
func TestCompareShapes_Widening(t *testing.T) {
	for _, tt := range [][2]string{
		{"int8", "int16"}, {"int8", "int64"}, {"uint8", "int16"}, {"uint32", "int64"}, {"uint8", "uint64"}, {"float32", "float64"}, {"int32", "float64"}, {"uint16", "float32"},
		{"int8", "*int8"}, {"int8", "*int64"}, {"bytes[4]", "bytes"}, {"bytes[4]", "bytes[5]"}, {"[2]int8", "[3]int8"}, {"[2]int8", "[]int8"}, {"string", "any"}, {"{A:int64}", "any"}, {"map[int64]string", "any"}, {"{A:int64}", "(A:int64)"},
	} {
		got, err := codec.CompareShapes(tt[0], tt[1])
		require.NoError(t, err)
		assert.Empty(t, got, "%q", tt)
		got, err = codec.CompareShapes(tt[1], tt[0])
		require.NoError(t, err)
		if assert.Len(t, got, 1, "%q", tt) {
			assert.Equal(t, codec.Retyped, got[0].What)
		}
	}
	for _, tt := range [][2]string{{"uint8", "int8"}, {"int8", "uint64"}, {"uint64", "int64"}, {"int64", "float64"}, {"int32", "float32"}, {"string", "bytes"}, {"time", "string"}, {"bool", "int8"}, {"map[bool]int8", "any"}, {"[]int8", "[2]int8"}} {
		got, err := codec.CompareShapes(tt[0], tt[1])
		require.NoError(t, err)
		assert.Len(t, got, 1, "%q", tt)
	}
}

func TestCompareShapes_Errors(t *testing.T) {
	for _, bad := range []string{"", "{", "{A", "{A:", "{A:int64", "{A:int64  B:int8}", "[", "[x]int64", "[1int64", "map[", "map[int64", "map[int64]", "#1", "#0", "{A:#2}", "{A:#x}", "^", "opaque(", "msg(a) ", "int64 int64", "bytes[", "bytes[2", "[]", "*",
		strings.Repeat("*", 100_000), "[-1]int64", "[99999999999999999999]int64"} {
		_, err := codec.CompareShapes(bad, "int64")
		assert.ErrorContains(t, err, "old shape", "%.20q", bad)
		_, err = codec.CompareShapes("int64", bad)
		assert.ErrorContains(t, err, "new shape", "%.20q", bad)
	}
	// The innermost of these nested structs can be reached by 2^40 paths.
	many := func(s string) string {
		for n := 40; n > 0; n-- {
			s = fmt.Sprintf("{A:%s B:#%d}", s, n+1)
		}
		return s
	}
	_, err := codec.CompareShapes(many("{A:int8}"), many("{A:int64}"))
	assert.ErrorContains(t, err, "in too many ways")
}

// checkShapes compares two types without Problems. If no field is Retyped, it checks that a value
// of the old type decodes into the new type, with a Drop function that allows only the fields that
// are reported as Gone. It returns false if a field is Retyped.
func checkShapes(t *testing.T, old, new reflect.Type, g *grower) (kept bool) {
	changes, err := codec.CompareShapes(codec.Shape(old), codec.Shape(new))
	if err != nil {
		t.Fatalf("%v\n%v\n%v", err, codec.Shape(old), codec.Shape(new))
	}
	if slices.ContainsFunc(changes, func(c codec.Change) bool { return c.What == codec.Retyped }) {
		return false
	}
	v := reflect.New(old)
	g.fill(v.Elem(), 0)
	b, err := codec.Marshal(v.Interface())
	if err != nil {
		t.Fatalf("%v: %v", old, err)
	}
	d := codec.Decoder{Drop: func(path string) bool {
		return slices.ContainsFunc(changes, func(c codec.Change) bool { return c.What == codec.Gone && c.Path == path })
	}}
	if err := d.Unmarshal(b, reflect.New(new).Interface()); err != nil {
		t.Fatalf("%v\n%v\n%v\n%v\n%x", err, codec.Shape(old), codec.Shape(new), changes, b)
	}
	return true
}

func TestCompareShapes_KeepsItsWord(t *testing.T) {
	kept, changed := 0, 0
	for seed := range uint64(long.N(t, 500, 50_000)) {
		r := rand.New(rand.NewPCG(seed, 9))
		b := make([]byte, 300)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		b[0] = 255 // a struct
		old := (&grower{b: b}).typ(0)
		other := slices.Clone(b)
		for range 1 + r.IntN(3) {
			other[1+r.IntN(30)] = byte(r.Uint32())
		}
		new := (&grower{b: other}).typ(0)
		if old == new {
			continue
		}
		changed++
		if checkShapes(t, old, new, &grower{b: b[100:]}) {
			kept++
		}
	}
	t.Logf("%d of %d pairs of types can be read", kept, changed)
	assert.Greater(t, kept, changed/10)
}

// FuzzCompareShapes checks that CompareShapes never panics and returns in bounded time, that it
// finds no change between a shape and itself inside a longer array, and that the shapes it reports
// are substrings of its arguments.
func FuzzCompareShapes(f *testing.F) {
	for _, typ := range named {
		f.Add(codec.Shape(typ), codec.Shape(reflect.TypeFor[everything]()))
	}
	f.Add("{A:^1 B:#1}", "[]^1")
	f.Add("{A|B:*#1}", "msg(a(b)c) {B:#1}")
	f.Fuzz(func(t *testing.T, old, new string) {
		list, err := codec.CompareShapes(old, new)
		if err != nil {
			return
		}
		for _, c := range list {
			if !strings.Contains(old, c.From) || !strings.Contains(new, c.To) {
				t.Fatalf("%v is not of %q and %q", c, old, new)
			}
		}
		if list, err := codec.CompareShapes("[1]"+old, "[2]"+old); err == nil && len(list) > 0 {
			t.Fatalf("%q differs from itself: %v", old, list)
		}
	})
}
