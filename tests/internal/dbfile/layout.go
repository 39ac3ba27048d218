package dbfile

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"
)

// WithFixedLayout returns the content of a copy of a file, in which the places of the pages depend
// only on the keys and on the lengths of the values. bbolt writes the buckets of a transaction in
// random order, so each key gets its own transaction. The copy keeps the ID of the last transaction,
// or the engine would not trust its checksums.
func WithFixedLayout(t testing.TB, path string, pageSize int) []byte {
	t.Helper()
	to := filepath.Join(t.TempDir(), "fixed.db")
	src, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	require.NoError(t, err)
	dst, err := bolt.Open(to, 0o600, &bolt.Options{PageSize: pageSize, NoSync: true, NoGrowSync: true})
	require.NoError(t, err)
	require.NoError(t, bolt.Compact(dst, src, 1))
	last := lastTransaction(t, src)
	if lastTransaction(t, dst)%2 != last%2 { // The ID selects the meta page.
		require.NoError(t, dst.Update(func(*bolt.Tx) error { return nil }))
	}
	require.NoError(t, errors.Join(src.Close(), dst.Close()))
	b, err := os.ReadFile(to)
	require.NoError(t, err)
	const fields, txField, sumField = 16, 64, 72
	for _, id := range []int{last - 1, last} {
		meta := b[id%2*pageSize:]
		binary.NativeEndian.PutUint64(meta[txField:], uint64(id))
		sum := fnv.New64a()
		sum.Write(meta[fields:sumField])
		binary.NativeEndian.PutUint64(meta[sumField:], sum.Sum64())
	}
	return b
}

func lastTransaction(t testing.TB, db *bolt.DB) (id int) {
	require.NoError(t, db.View(func(tx *bolt.Tx) error {
		id = tx.ID()
		return nil
	}))
	return id
}
