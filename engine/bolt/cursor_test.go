package bolt

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// TestCursor_Allocations checks that a cursor allocates no more than the bbolt cursor in it.
func TestCursor_Allocations(t *testing.T) {
	key := appendValueKey(nil, 1, 50)
	var plain, wrapped float64
	require.NoError(t, newLeafFile(t, payloadsOf(100, 10)).try(t, false, func(b *tree) error {
		var c *bbolt.Cursor
		plain = testing.AllocsPerRun(100, func() {
			c = b.bucket().Cursor()
			c.Seek(key)
			c.Prev()
		})
		wrapped = testing.AllocsPerRun(100, func() { b.cursor().before(key) })
		return nil
	}))
	require.LessOrEqual(t, wrapped, plain)
}
