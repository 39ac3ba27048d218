package engine_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

func TestShardOf(t *testing.T) {
	const n = 100_000
	var sizes [10]int
	moved := 0
	for i := range n {
		id := fmt.Sprint("game-", i)
		at := engine.ShardOf("liap", id, 10)
		sizes[at]++
		if more := engine.ShardOf("liap", id, 11); more != at {
			require.Equal(t, 10, more, "a machine moves to the new shard only")
			moved++
		}
	}
	for i, size := range sizes {
		require.InDelta(t, n/10, size, n/100, "shard %d", i)
	}
	require.InDelta(t, n/11, moved, n/100)
	require.Equal(t, 0, engine.ShardOf("liap", "x", 1))
	// These results must be the same in every version.
	require.Equal(t, []int{59, 51, 19}, []int{engine.ShardOf("liap", "a", 64), engine.ShardOf("liap", "b", 64), engine.ShardOf("whist", "a", 64)})
}
