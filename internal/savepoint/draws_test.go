package savepoint

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestDraws_Golden pins the random numbers that stored seeds produce. A Go release that changed
// them would change games that were already played.
func TestDraws_Golden(t *testing.T) {
	r := (&Draws{Seed: []byte("0123456789abcdef")}).rand(nil)
	assert.Equal(t, []int{4, 6, 3, 2, 0, 5, 1, 7}, r.Perm(8))
	assert.Equal(t, 485, r.IntN(1000))
	assert.Equal(t, 0.8607367693172637, r.Float64())
	s := []int{1, 2, 3, 4, 5, 6}
	r.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
	assert.Equal(t, []int{5, 2, 1, 4, 6, 3}, s)
	assert.Equal(t, []any{uint64(4461594234468600920), uint32(584641671), int64(1302887091464715837), int64(269618085071320), uint64(2), int32(42), uint32(76014)},
		[]any{r.Uint64(), r.Uint32(), r.Int64(), r.Int64N(1e15), r.Uint64N(6), r.Int32N(52), r.Uint32N(1 << 20)})
}
