package bolt

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A transaction that inserts many keys between two leaves checks those leaves only once. Each check
// allocates.
func TestProof_GapIsCheckedOnce(t *testing.T) {
	f, keys := deepTree(t, 16)
	require.NoError(t, runRaw(t, filepath.Join(t.TempDir(), "test.db"), f.Bytes, true, true, func(tx *txn) error {
		for i, key := range keys {
			after := append(bytes.Clone(key), 1)
			assert.Zero(t, testing.AllocsPerRun(10, func() { tx.events.prove(after) }), "after key %d", i)
		}
		return nil
	}))
}
