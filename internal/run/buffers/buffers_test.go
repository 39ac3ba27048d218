package buffers

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGet_FitsEverySize(t *testing.T) {
	for size := range largest + 2 {
		b := Get(size)
		if len(b) != 0 || cap(b) < size || cap(b) > size+size/8 {
			t.Fatalf("Get(%d) has length %d and capacity %d", size, len(b), cap(b))
		}
		Put(append(b, make([]byte, min(size, 1))...))
	}
}

func TestPut_IgnoresOtherCapacities(t *testing.T) {
	Put(make([]byte, 1000))
	require.Equal(t, 1024, cap(Get(1024)))
}
