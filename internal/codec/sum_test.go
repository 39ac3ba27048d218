package codec_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/codec"
)

// sumOf encodes v with the msgpack library, which writes maps in random order and numbers in their
// Go size, and returns the ContentSum of the result.
func sumOf(t testing.TB, v any) uint64 {
	t.Helper()
	b, err := msgpack.Marshal(v)
	require.NoError(t, err)
	sum, err := codec.ContentSum(b)
	require.NoError(t, err)
	return sum
}

// document returns a random document. It uses small numbers and short strings, so that equal parts
// are likely.
func document(r *rand.Rand, depth int) any {
	n := 9
	if depth == 0 {
		n = 7
	}
	switch r.IntN(n) {
	case 0:
		return nil
	case 1:
		return r.IntN(2) == 0
	case 2:
		return []any{int64(r.IntN(4)) - 1, int64(r.Uint64()), r.Uint64(), int64(math.MinInt64)}[r.IntN(4)]
	case 3:
		return []float64{0, math.Copysign(0, -1), 1, math.NaN(), math.Inf(1), r.Float64()}[r.IntN(6)]
	case 4:
		return "abcdefghijklmnopqrstuvwxyz"[:r.IntN(20)]
	case 5:
		return []byte("abcdefghijklmnopqrstuvwxyz")[:r.IntN(20)]
	case 6:
		return time.Unix(int64(r.IntN(3)), int64(r.IntN(2))).UTC()
	case 7:
		list := make([]any, r.IntN(4))
		for i := range list {
			list[i] = document(r, depth-1)
		}
		return list
	}
	if r.IntN(2) == 0 {
		m := map[int64]any{}
		for range r.IntN(12) {
			m[int64(r.IntN(20))] = document(r, depth-1)
		}
		return m
	}
	m := map[string]any{}
	for range r.IntN(12) {
		m[fmt.Sprint(r.IntN(20))] = document(r, depth-1)
	}
	return m
}

// TestContentSum_IsEqual checks that two random documents have the same hash if and only if they
// are equal. Neither the order of keys nor the encoded size of numbers affects the hash.
func TestContentSum_IsEqual(t *testing.T) {
	seed := long.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	var docs []any
	var sums []uint64
	for range 600 {
		d := document(r, 3)
		b, err := codec.Marshal(d)
		require.NoError(t, err)
		compact, err := codec.ContentSum(b)
		require.NoError(t, err)
		for range 3 {
			require.Equal(t, compact, sumOf(t, d), "%v", d)
		}
		docs, sums = append(docs, d), append(sums, compact)
	}
	equal := 0
	for i := range docs {
		for j := range i {
			same := codec.Equal(docs[i], docs[j])
			require.Equal(t, same, sums[i] == sums[j], "%v and %v", docs[i], docs[j])
			if same {
				equal++
			}
		}
	}
	assert.NotZero(t, equal)
}

// TestContentSum_Fields checks that a struct has the same hash as a map of its fields, in any
// order. With as_array, the order matters.
func TestContentSum_Fields(t *testing.T) {
	type ab struct{ A, B int }
	type ba struct{ B, A int }
	assert.Equal(t, sumOf(t, ab{1, 2}), sumOf(t, ba{2, 1}))
	assert.Equal(t, sumOf(t, ab{1, 2}), sumOf(t, map[string]any{"B": uint8(2), "A": int64(1)}))
	assert.NotEqual(t, sumOf(t, ab{1, 2}), sumOf(t, ab{2, 1}))
	assert.NotEqual(t, sumOf(t, []int{1, 2}), sumOf(t, []int{2, 1}))
	assert.Equal(t, sumOf(t, float32(0.5)), sumOf(t, 0.5))
	assert.NotEqual(t, sumOf(t, 1), sumOf(t, 1.0))
}

// TestContentSum_Stays pins some hashes, because existing databases contain them.
func TestContentSum_Stays(t *testing.T) {
	for want, v := range map[uint64]any{
		0x9e3779b97f4a7c15: nil,
		0x4f8c6159b32d1de7: true,
		0xc9c2ea1cdd58cfa7: -1,
		0x8437eb3e4715b19a: uint64(math.MaxUint64),
		0x79b1d53a16ed3984: 0.5,
		0xe65a2546e553324c: "a text of 23 characters",
		0xd7327bc511761c8a: []byte{1, 2},
		0xae61a4a00403e2e1: time.Unix(1, 5000),
		0x61cad8016bc57d1e: []any{1, "a"},
		0xa8e49c9d029404a6: map[string]any{"a": 1, "b": []any{}},
		0x73e797e7fa66cc18: map[int]string{-1: "x"},
	} {
		assert.Equal(t, want, sumOf(t, v), "%#x: %v", sumOf(t, v), v)
	}
}

// TestContentSum_EveryChangeOfAByte modifies, truncates and extends an encoded document. The result
// must be rejected, have a different hash, or be an equal document.
func TestContentSum_EveryChangeOfAByte(t *testing.T) {
	b, err := codec.Marshal(newEverything())
	require.NoError(t, err)
	want, err := codec.ContentSum(b)
	require.NoError(t, err)
	is, err := codec.Document(b)
	require.NoError(t, err)
	for i := range b {
		_, err := codec.ContentSum(b[:i])
		require.Error(t, err)
		for _, x := range []byte{1, 0x80, 0xff} {
			c := slices.Clone(b)
			c[i] ^= x
			sum, err := codec.ContentSum(c)
			if doc, bad := codec.Document(c); bad == nil {
				require.NoError(t, err)
				require.Equal(t, codec.Equal(is, doc), sum == want, "byte %d", i)
			}
		}
	}
	_, err = codec.ContentSum(append(b, 0xc0))
	require.ErrorContains(t, err, "the value is followed by")
}

func TestContentSum_AllocatesNothing(t *testing.T) {
	b, err := codec.Marshal(newEverything())
	require.NoError(t, err)
	assert.Zero(t, testing.AllocsPerRun(10, func() { _, _ = codec.ContentSum(b) }))
}

func BenchmarkContentSum(b *testing.B) {
	state, err := codec.Marshal(newCardGame())
	require.NoError(b, err)
	b.SetBytes(int64(len(state)))
	b.ReportAllocs()
	for b.Loop() {
		_, _ = codec.ContentSum(state)
	}
}
