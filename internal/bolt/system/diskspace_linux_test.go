package system

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpaceOf(t *testing.T) {
	free, size := spaceOf(&syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4 << 10, Bavail: 10, Blocks: 20})
	require.Equal(t, []int64{40 << 10, 80 << 10}, []int64{free, size})
	free, _ = spaceOf(&syscall.Statfs_t{Bsize: 4 << 10, Bavail: 10, Blocks: 20})
	require.EqualValues(t, 40<<10, free)
}
