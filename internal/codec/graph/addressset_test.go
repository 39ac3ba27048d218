package graph

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOccupancy_AgreesWithAListOfBytes(t *testing.T) {
	r, o := rand.New(rand.NewPCG(1, 2)), new(occupancy)
	for range 200 {
		marked := make([]bool, 2*pageSize)
		for range 40 {
			start := r.IntN(len(marked) - 200)
			end := start + 1 + r.IntN(200)
			want := slices.Contains(marked[start:end], true)
			require.Equal(t, want, o.any(uintptr(start), uintptr(end)))
			require.Equal(t, want, o.mark(uintptr(start), uintptr(end)))
			copy(marked[start:end], slices.Repeat([]bool{true}, end-start))
		}
		o.reset()
	}
}
