//go:build slow

//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"errors"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

type (
	square struct{ Y, X int }
	// richKey has a field of every kind that a key can hold.
	richKey struct {
		square
		Name  string `msgpack:"name"`
		On    bool
		Ratio float32
		Addr  netip.Addr
		ID    [2]byte
		Path  [2]uint16
	}
	binaryKey struct{ n byte }
	// foldedKey loses the case of its letters.
	foldedKey string
	cachedKey struct {
		N     int
		Cache int `msgpack:"-"`
	}
)

func (k binaryKey) MarshalBinary() ([]byte, error) { return []byte{k.n}, nil }

func (k *binaryKey) UnmarshalBinary(b []byte) error {
	k.n = b[0] // Panics on an empty key.
	return nil
}

func (k foldedKey) MarshalText() ([]byte, error) {
	if k == "" {
		return nil, errors.New("empty key")
	}
	return []byte(strings.ToLower(string(k))), nil
}

func (k *foldedKey) UnmarshalText(b []byte) error {
	if *k = foldedKey(b); *k == "bad" {
		return errors.New("bad key")
	}
	return nil
}

// mapWith returns a pointer to a struct whose field M is a map with one key.
func mapWith(key any) reflect.Value {
	m := reflect.MakeMap(reflect.MapOf(reflect.TypeOf(key), reflect.TypeFor[int]()))
	m.SetMapIndex(reflect.ValueOf(key), reflect.ValueOf(7))
	v := reflect.New(reflect.StructOf([]reflect.StructField{{Name: "M", Type: m.Type()}}))
	v.Elem().Field(0).Set(m)
	return v
}

// TestKeys_StoredForm pins the text of each kind of key, which is part of the file format.
func TestKeys_StoredForm(t *testing.T) {
	for text, key := range map[string]any{
		`{"X":3,"Y":-4}`:                 square{X: 3, Y: -4},
		`[1,2]`:                          [2]int{1, 2},
		`true`:                           true,
		`0.1`:                            0.1,
		`1e+21`:                          1e21,
		`0.10000000149011612`:            float32(0.1),
		`00ff`:                           [2]byte{0, 255},
		`2a`:                             binaryKey{42},
		`10.0.0.1`:                       netip.MustParseAddr("10.0.0.1"),
		``:                               netip.Addr{},
		`{}`:                             struct{}{},
		`2026-05-01T20:15:00.000000001Z`: time.Date(2026, 5, 1, 20, 15, 0, 1, time.UTC),
		`{"Addr":"::1","ID":"0102","On":true,"Path":[1,65535],"Ratio":0.5,"X":2,"Y":1,"name":"é\"\\\u000a<"}`: richKey{
			square{1, 2}, "é\"\\\n<", true, 0.5, netip.IPv6Loopback(), [2]byte{1, 2}, [2]uint16{1, 65535}},
	} {
		v := mapWith(key)
		require.Empty(t, codec.Problems(v.Type()), text)
		b, err := codec.Marshal(v.Interface())
		require.NoError(t, err, text)
		doc, err := codec.Document(b)
		require.NoError(t, err, text)
		assert.Equal(t, map[string]any{"M": map[string]any{text: int64(7)}}, doc)
		assert.Equal(t, v.Interface(), reloaded(t, v).Interface())

		again, err := codec.Marshal(doc)
		require.NoError(t, err)
		assert.Equal(t, b, again, text)
	}
}

func TestKeys_AreSortedLikeStrings(t *testing.T) {
	board := map[square]int{}
	for i := range 200 {
		board[square{i % 13, i * i}] = i
	}
	b, err := codec.Marshal(board)
	require.NoError(t, err)
	doc, err := codec.Document(b)
	require.NoError(t, err)
	again, err := codec.Marshal(doc)
	require.NoError(t, err)
	assert.Equal(t, again, b)
}

// TestKeys_Rejected checks that both the encoder and the Settler reject a key that would not
// survive a round trip. The Settler must do so because a state is not encoded after every event.
func TestKeys_Rejected(t *testing.T) {
	for _, tt := range []struct {
		key  any
		want string
	}{
		{foldedKey("Ann"), "loaded as a different key"},
		{foldedKey(""), "empty key"},
		{foldedKey("bad"), "cannot be loaded (bad key)"},
		{math.NaN(), "finite"},
		{[1]float64{math.Inf(1)}, "finite"},
		{[1]string{"\xff"}, "UTF-8"},
		{cachedKey{1, 2}, "different key"},
		{time.Unix(5, 0).In(time.FixedZone("east", 90*60)), "Time.UTC"},
		{time.Now(), "Time.UTC"},
	} {
		v := mapWith(tt.key)
		_, err := codec.Marshal(v.Interface())
		assert.ErrorContains(t, err, ": M: the key ")
		assert.ErrorContains(t, err, tt.want)
		err = codec.SettlerOf(v.Type().Elem()).Settle(v.Interface())
		assert.ErrorContains(t, err, "M is a map in which the key ")
		assert.ErrorContains(t, err, tt.want)
	}
	_, err := codec.Marshal(map[foldedKey]int{"ann": 1, "ANN": 2})
	assert.ErrorContains(t, err, "loaded as a different key")
	assert.Nil(t, codec.SettlerOf(reflect.TypeFor[map[square]int]()), "such keys need no check")
}

func TestKeys_WrittenByMigrations(t *testing.T) {
	decode := func(key any, doc any) (any, error) {
		b, err := codec.Marshal(map[string]any{"M": doc})
		require.NoError(t, err)
		v := mapWith(key)
		if err := codec.Unmarshal(b, v.Interface()); err != nil {
			return nil, err
		}
		return v.Elem().Field(0).MapKeys()[0].Interface(), nil
	}
	for text, want := range map[string]any{
		` { "Y" : 1 , "X" : 2 } `:     square{1, 2},
		`{"X":2}`:                     square{X: 2},
		`[5]`:                         [2]int{5},
		`["\ud83c\udfb2\/","\u003c"]`: [2]string{"🎲/", "<"},
	} {
		got, err := decode(want, map[string]int{text: 1})
		require.NoError(t, err, text)
		assert.Equal(t, want, got)
	}
	for _, tt := range []struct {
		key  any
		doc  any
		want string
	}{
		{square{}, map[string]int{`{"Z":1}`: 1}, `has no field "Z"`},
		{square{}, map[string]int{`{"X":1,"X":2}`: 1}, "twice"},
		{square{}, map[string]int{`{"X":1}x`: 1}, "the end of the key"},
		{square{}, map[string]int{`{"X":1`: 1}, "expected a comma"},
		{square{}, map[string]int{`{"X":1}`: 1, `{"X": 1}`: 2}, "the same key is stored twice"},
		{square{}, map[int]int{1: 1}, "not a string"},
		{[1]int8{}, map[string]int{`[128]`: 1}, "does not fit int8"},
		{[1]int8{}, map[string]int{`[1,2]`: 1}, "more elements"},
		{[1]byte{}, map[string]int{`0102`: 1}, "2 bytes do not fit"},
		{float32(0), map[string]int{`0.1`: 1}, "does not fit float32"},
		{0.0, map[string]int{`NaN`: 1}, "does not fit float64"},
		{binaryKey{}, map[string]int{``: 1}, "panic"},
	} {
		_, err := decode(tt.key, tt.doc)
		assert.ErrorContains(t, err, tt.want)
		assert.ErrorAs(t, err, new(*codec.ShapeError))
	}
}

// changesOf returns the changes between two shapes as `What Path`.
func changesOf(t *testing.T, old, now string) (list []string) {
	t.Helper()
	changes, err := codec.CompareShapes(old, now)
	require.NoError(t, err)
	for _, c := range changes {
		list = append(list, c.What.String()+" "+c.Path)
	}
	return list
}

func shapeFor[T any]() string { return codec.Shape(reflect.TypeFor[T]()) }

func TestKeys_Shapes(t *testing.T) {
	type board[K comparable] struct {
		M    map[K]square
		Last square
	}
	assert.Equal(t, "{Last:{X:int64 Y:int64} M:map[key({X:int64 Y:int64})]#2}", shapeFor[board[square]]())
	assert.Equal(t, "map[key(text(net/netip.Addr))]bool", shapeFor[map[netip.Addr]bool]())

	retyped := []string{"retyped M"}
	for _, tt := range []struct {
		old, now string
		want     []string
	}{
		{shapeFor[board[struct{ X int8 }]](), shapeFor[board[square]](), nil},
		{shapeFor[board[[2]int]](), shapeFor[board[[3]int]](), nil},
		{shapeFor[board[float32]](), shapeFor[board[float64]](), nil},
		{shapeFor[board[square]](), shapeFor[board[struct{ X int }]](), retyped},
		{shapeFor[board[int32]](), shapeFor[board[float64]](), retyped},
		{shapeFor[board[string]](), shapeFor[board[foldedKey]](), retyped},
		{shapeFor[board[netip.Addr]](), shapeFor[board[time.Time]](), retyped},
		{"{M:map[key(binary(p.K))]bool}", "{M:map[key(text(p.K))]bool}", retyped},
		// A struct in a key takes a number, so later references must count it.
		{shapeFor[struct {
			A    map[square]int
			B, C cachedKey
		}](), "{A:map[key({X:int64 Y:int64})]int64 B:{N:int64} C:{N:int64}}", nil},
	} {
		assert.Equal(t, tt.want, changesOf(t, tt.old, tt.now), "%s to %s", tt.old, tt.now)
	}
}

// FuzzKeyText checks that any text is rejected or decodes to a key that can be stored again.
func FuzzKeyText(f *testing.F) {
	f.Add(`{"Addr":"::1","ID":"0102","On":true,"Path":[1,65535],"Ratio":0.5,"X":2,"Y":1,"name":"\"\u000a"}`)
	f.Add(`{"name":"\`)
	f.Fuzz(func(t *testing.T, text string) {
		b, err := codec.Marshal(map[string]int{text: 1})
		require.NoError(t, err)
		var m map[richKey]int
		if codec.Unmarshal(b, &m) == nil {
			require.Equal(t, &m, reloaded(t, reflect.ValueOf(&m)).Interface())
		}
	})
}
