//go:build slow

package codec_test

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// capacities lists the capacities of the slices in v, and checks their alignment.
func capacities(t *testing.T, v reflect.Value) (all []int) {
	switch v.Kind() {
	case reflect.Slice:
		all = append(all, v.Cap())
		require.Zero(t, v.Pointer()%uintptr(v.Type().Elem().Align()))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			all = append(all, capacities(t, v.Index(i))...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			all = append(all, capacities(t, v.Field(i))...)
		}
	}
	return all
}

func TestSliceCopier_IsARoundTrip(t *testing.T) {
	type rank int16
	type event struct {
		Flags  []bool
		Ranks  []rank `msgpack:"r"`
		Gold   []int64
		Shares []float64
		Names  []string
		Grid   [2][][]uint32
		Seats  []struct {
			Name string
			Hand []int8
		}
	}
	typ := reflect.TypeFor[event]()
	c := codec.SliceCopierOf(typ)
	var recent codec.RecentStrings
	var scratch, kept, keptWant event
	for seed := range 300 {
		v := newRandom(uint64(seed)).value(typ)
		e := v.Interface().(*event)
		if n := seed * seed / 16; seed < 40 || seed%50 == 49 {
			e.Flags, e.Ranks, e.Gold = make([]bool, n), make([]rank, n), make([]int64, n, 2*n)
			e.Names, e.Shares = []string{"\xff\x00", ""}, []float64{math.Copysign(0, -1), math.Inf(1)}
		}
		encoded, err := c.Append(nil, *e)
		require.NoError(t, err)
		var want event
		require.NoError(t, codec.Unmarshal(encoded, &want))
		c.Copy(&scratch, *e, &recent)
		wipe(v)
		require.Empty(t, unequal(reflect.ValueOf(scratch), reflect.ValueOf(want), ""), "seed %d", seed)
		require.Equal(t, capacities(t, reflect.ValueOf(want)), capacities(t, reflect.ValueOf(scratch)), "seed %d", seed)
		require.Empty(t, unequal(reflect.ValueOf(kept), reflect.ValueOf(keptWant), ""), "seed %d: the previous copy", seed)
		kept, keptWant = scratch, want
	}
}

type decodedAsZero int

func (*decodedAsZero) UnmarshalText([]byte) error { return nil }

func TestSliceCopier_RefusesWhatDecodingChanges(t *testing.T) {
	type tree struct{ Below []tree }
	for _, v := range []any{
		tree{},
		&struct{ A []int }{},
		struct{ A []decodedAsZero }{},
		struct{ A []*codec.Sealed }{},
		struct{ A []time.Time }{},
		struct{ A []float32 }{},
		struct{ A, b []int }{},
		struct {
			A []int `msgpack:",omitempty"`
		}{},
		struct {
			A []int `msgpack:"-"`
		}{},
	} {
		require.Nil(t, codec.SliceCopierOf(reflect.TypeOf(v)), "%T", v)
	}
}
