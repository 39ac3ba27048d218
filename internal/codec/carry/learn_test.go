package carry

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func randomValue(r *rand.Rand, depth int) any {
	word := func() string { return strings.Repeat("ab"[r.IntN(2):], r.IntN(12)) }
	switch n := r.IntN(6); {
	case n == 0:
		return int64(r.IntN(300))
	case n == 1:
		return []byte(word())
	case n == 2 && depth > 0:
		return []any{randomValue(r, depth-1), randomValue(r, depth-1), nil}
	case n == 3 && depth > 0:
		return map[string]any{word(): randomValue(r, depth-1), word(): randomValue(r, depth-1)}
	}
	return word()
}

// The shortcuts of lostStrings give the same result as decoding both documents.
func TestLostStrings(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var was []any
		for range 1 + r.IntN(12) {
			was = append(was, randomValue(r, 3))
		}
		now := slices.Clone(was)
		for range r.IntN(6) {
			now[r.IntN(len(now))] = randomValue(r, 2)
		}
		now = now[r.IntN(2):]
		before, err := appendSorted(nil, was)
		require.NoError(t, err)
		after, err := appendSorted(nil, now)
		require.NoError(t, err)
		require.ElementsMatch(t, Unseen(before, after), lostStrings(before, after))
	}
}

func TestLearnState_LearnsEachChangeOnce(t *testing.T) {
	var c Changes
	for i, name := range []string{"ann", "ann", "annie", "ann"} {
		before, _ := appendSorted(nil, map[string]any{"name": name, "turn": int64(i)})
		after, _ := appendSorted(nil, map[string]any{"name": "", "turn": int64(i)})
		require.NoError(t, c.LearnState(before, after))
	}
	require.ElementsMatch(t, []string{"ann", "annie"}, c.Replaced())
	require.Len(t, c.learned, 2)
}
