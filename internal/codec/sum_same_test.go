package codec_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// TestSameContent_RunsOfNils compares lists that differ only in their number of leading nils, or in
// the value after those.
func TestSameContent_RunsOfNils(t *testing.T) {
	var lists [][]byte
	for nils := range 130 {
		for _, rest := range [][]any{nil, {1}, {2}} {
			b, err := codec.Marshal(append(make([]any, nils), rest...))
			require.NoError(t, err)
			lists = append(lists, b)
		}
	}
	wrong := 0
	for i, a := range lists {
		for j, b := range lists {
			if same, err := codec.SameContent(a, b); err != nil || same != (i == j) {
				wrong++
			}
		}
	}
	assert.Zero(t, wrong)
}

// TestContentSum_BlindSpots pins which differences between lists the stored hashes miss.
func TestContentSum_BlindSpots(t *testing.T) {
	same := func(a, b []any) bool {
		var sums [2]uint64
		for i, list := range [][]any{a, b} {
			encoded, err := codec.Marshal(list)
			require.NoError(t, err)
			sums[i], err = codec.ContentSum(encoded)
			require.NoError(t, err)
		}
		return sums[0] == sums[1]
	}
	for _, before := range [][]any{{}, {7}} {
		list := func(nils, last int) []any { return append(append(before, make([]any, nils)...), last) }
		for n := range 200 {
			assert.Equal(t, len(before) == 0 && n%64 == 63, same(list(n, 1), list(n, 2)), "the element after %v and %d nils", before, n)
			assert.Equal(t, n%64 == 0, same(list(5, 1), list(5+n, 1)), "%d more nils after %v", n, before)
		}
	}
}
