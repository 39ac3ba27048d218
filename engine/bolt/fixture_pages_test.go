package bolt

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/sys/nosync"
)

// pageSizeIn returns the page size of a file with the given content. At least one of its meta pages
// must be intact.
func pageSizeIn(file []byte) int {
	metas := pagecheck.ReadMetas(bytes.NewReader(file))
	return int(metas.Newest().PageSize)
}

// pageSizeAt is like pageSizeIn for the file at path.
func pageSizeAt(t testing.TB, path string) int64 {
	t.Helper()
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	return int64(pageSizeIn(file))
}

// openRaw opens a file with bbolt alone. It skips syncs whenever the engine does.
func openRaw(path string, o bbolt.Options) (*bbolt.DB, error) {
	o.NoSync, o.NoGrowSync = nosync.Enabled(), nosync.Enabled()
	return bbolt.Open(path, 0o600, &o)
}

// fixedFile returns the path of a closed file without a journal that holds the writes. Its pages are
// in the same places in every run, as long as it is only opened for reading.
func fixedFile(t testing.TB, pageSize int, writes []engine.Write) string {
	t.Helper()
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), config{noCompression: true})
	require.NoError(t, err)
	for some := range slices.Chunk(writes, 100) {
		commitBolt(t, e, some...)
	}
	require.NoError(t, e.Close())
	fixLayout(t, e.path, pageSize)
	return e.path
}

// fixLayout rewrites a closed file without nested buckets, so that the places of its pages depend
// only on its keys and on the lengths of its values. bbolt writes the buckets of a transaction in
// random order, so each bucket gets its own transaction.
func fixLayout(t testing.TB, path string, pageSize int) {
	t.Helper()
	from, err := openRaw(path, bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	to, err := openRaw(path+".fixed", bbolt.Options{PageSize: pageSize, FreelistType: bbolt.FreelistArrayType})
	require.NoError(t, err)
	require.NoError(t, from.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, old *bbolt.Bucket) error {
			return to.Update(func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucket(name)
				if err != nil {
					return err
				}
				return old.ForEach(b.Put)
			})
		})
	}))
	require.NoError(t, to.Update(func(*bbolt.Tx) error { return nil })) // both meta pages get all buckets
	require.NoError(t, from.Close())
	require.NoError(t, to.Close())
	require.NoError(t, os.Rename(path+".fixed", path))
}
