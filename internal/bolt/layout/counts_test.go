package layout

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestCounts_Phases checks that, however many phases an application uses, the number of counts per
// version is bounded, their total is correct, and each phase that has its own count has the correct
// one.
func TestCounts_Phases(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	counts := Counts{}
	truth := map[engine.Count]int64{}
	heads := []engine.Count{}
	for i := range 60_000 {
		change := Counts{}
		shrinking := i/15_000%2 == 1 // grows and shrinks in turn
		if n := len(heads); n > 0 && (shrinking || rng.IntN(4) == 0) {
			at := rng.IntN(n)
			change[heads[at]]--
			truth[heads[at]]--
			heads[at] = heads[n-1]
			heads = heads[:n-1]
		} else {
			g := engine.Count{Kind: 1, Schema: uint64(rng.IntN(2)), Phase: fmt.Sprint("p", rng.IntN(3000))}
			if rng.IntN(100) == 0 {
				g.Phase = strings.Repeat("x", longestPhase+rng.IntN(3))
			}
			change[g]++
			truth[g]++
			heads = append(heads, g)
		}
		counts.Add(change)
		if i%500 != 0 {
			continue
		}
		n, ok := counts.total()
		require.True(t, ok)
		require.Len(t, heads, int(n))
		require.LessOrEqual(t, len(counts), 2*(maxPhases+1))
		for g, n := range counts {
			if g.Phase != engine.OtherPhases {
				require.Equal(t, truth[g], n, "%+v", g)
			}
		}
	}
	for _, g := range heads {
		counts.Add(Counts{g: -1})
	}
	require.Empty(t, counts)
}
