package transfer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPieces creates and purges machines at random. After each of two copies, with more writes in
// between, the remaining machines have the same positions as in the source.
func TestPieces(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 1))
		type end struct{ seq, pos uint64 }
		source, target := map[string]end{}, map[string]end{}
		var last, copied uint64
		for range 2 {
			for range rng.IntN(60) {
				machine := fmt.Sprint(rng.IntN(8))
				if _, old := target[machine]; !old && rng.IntN(6) == 0 {
					delete(source, machine) // purged
					continue
				}
				n := 1 + rng.Uint64N(5)
				last += n
				source[machine] = end{source[machine].seq + n, last}
			}
			var all []advance
			for machine, e := range source {
				if from := target[machine].seq; from < e.seq {
					all = append(all, advance{machine, from, e.seq, e.pos})
				}
			}
			got, err := pieces(all, copied, last)
			require.NoError(t, err, "seed %d", seed)
			for _, p := range got {
				copied += p.to - p.from
				require.Equal(t, copied, p.place, "the places are taken without holes")
				if p.machine != "" {
					require.Equal(t, target[p.machine].seq, p.from)
					target[p.machine] = end{p.to, p.place}
				}
			}
			require.Equal(t, last, copied)
			require.True(t, maps.Equal(source, target), "seed %d: %v %v", seed, source, target)
		}
	}
	_, err := pieces([]advance{{"a", 0, 3, 2}}, 0, 2)
	require.ErrorIs(t, err, errPlaces, "three records need three positions")
	_, err = pieces([]advance{{"a", 0, 1, 2}}, 2, 2)
	require.ErrorIs(t, err, errPlaces, "the position is taken")
}
