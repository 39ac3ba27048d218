package measure

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInterval(t *testing.T) {
	one := func(n int) (v []float64) {
		for i := range n {
			v = append(v, float64(n-i))
		}
		return v
	}
	// This maps the number of values to how many can be omitted at each end, according to tables
	// for the sign test.
	for n, k := range map[int]int{1: 0, 5: 0, 7: 0, 8: 0, 9: 1, 11: 1, 12: 2, 15: 3, 20: 5} {
		low, high := Interval(one(n))
		require.Equal(t, [2]float64{float64(1 + k), float64(n - k)}, [2]float64{low, high}, "%d values", n)
	}
	require.Equal(t, 2.5, Median([]float64{4, 1, 2, 3}))
}
