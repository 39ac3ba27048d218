package buffers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGet_FitsEverySize(t *testing.T) {
	for size := 0; size < 4<<20; size += 1 + size>>8 {
		b := Get(size)
		if len(b) != 0 || cap(b) < size || cap(b) > size+size/8 {
			t.Fatalf("Get(%d) has length %d and capacity %d", size, len(b), cap(b))
		}
		Put(append(b, make([]byte, min(size, 1))...))
	}
}

func TestClassOf_Largest(t *testing.T) {
	class, capacity := classOf(largest)
	require.Less(t, class, len(pools))
	require.Equal(t, largest, capacity)
}

func TestDemand_EndsAfterTheLastLargeUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Demand
		require.False(t, d.Justifies(1000, 10))
		require.True(t, d.Justifies(1000, 300))
		time.Sleep(patience / 2)
		require.True(t, d.Justifies(1000, 10))
		time.Sleep(patience / 2)
		require.False(t, d.Justifies(1000, 10))
	})
}

func TestPut_IgnoresOtherCapacities(t *testing.T) {
	Put(make([]byte, 1000))
	require.Equal(t, 1024, cap(Get(1024)))
}
