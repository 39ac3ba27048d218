//go:build slow

package codec_test

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// requireSameSum checks that the value that v points to has the sum of its encoding.
func requireSameSum(t *testing.T, s *codec.ValueSummer, v any) {
	t.Helper()
	b, err := codec.Marshal(v)
	require.NoError(t, err)
	want, err := codec.ContentSum(b)
	require.NoError(t, err)
	got, _, ok := s.Sum(v)
	require.True(t, ok)
	require.Equal(t, want, got, "%#v", v)
}

func TestValueSummer_RandomTypes(t *testing.T) {
	r := newRandom(long.Seed(t))
	for summed := 0; summed < 1000; {
		typ := r.accepted(3)
		s := codec.ValueSummerOf(typ)
		if s == nil {
			continue
		}
		summed++
		for range 3 {
			requireSameSum(t, s, r.value(typ).Interface())
		}
	}
}

func TestValueSummer_Extremes(t *testing.T) {
	type extremes struct {
		I8    []int8
		I16   []int16
		I32   []int32
		I64   []int64
		U     []uint
		U16   []uint16
		U32   []uint32
		U64   map[uint64]uint8
		F32   []float32
		F64   []float64
		Times []time.Time
		Bytes [][]byte
		Empty [][]struct{}
	}
	requireSameSum(t, codec.ValueSummerOf(reflect.TypeFor[extremes]()), &extremes{
		I8:    []int8{math.MinInt8, -1, math.MaxInt8},
		I16:   []int16{math.MinInt16, math.MaxInt16},
		I32:   []int32{math.MinInt32, math.MaxInt32},
		I64:   []int64{math.MinInt64, math.MaxInt64},
		U:     []uint{math.MaxUint},
		U16:   []uint16{math.MaxUint16},
		U32:   []uint32{math.MaxUint32},
		U64:   map[uint64]uint8{math.MaxUint64: math.MaxUint8, math.MaxInt64: 0},
		F32:   []float32{math.Float32frombits(0x7f800001), float32(math.Copysign(0, -1)), math.SmallestNonzeroFloat32},
		F64:   []float64{math.NaN(), math.Copysign(0, -1), math.Inf(-1)},
		Times: []time.Time{{}, time.Unix(-1, 1), time.Unix(1<<33, 0), time.Unix(1<<35, 5)},
		Bytes: [][]byte{nil, {}, {0}},
		Empty: [][]struct{}{nil, {}, {{}}},
	})
}

func TestValueSummer_EndsAtACycle(t *testing.T) {
	var cycle ring
	cycle.Next = &cycle
	cycle.Kids = []*ring{&cycle, &cycle}
	_, _, ok := codec.ValueSummerOf(reflect.TypeFor[ring]()).Sum(&cycle)
	assert.False(t, ok)
}
