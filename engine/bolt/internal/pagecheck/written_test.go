package pagecheck_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestWritten compares a file page by page before and after random transactions, some with a
// concurrent reader. Each changed page that is in use must be reported as written, and pages that
// no transaction wrote must not be.
func TestWritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	db, err := bolt.Open(path, 0o600, &bolt.Options{PageSize: 1024, NoSync: true, NoGrowSync: true, InitialMmapSize: 1 << 26, FreelistType: bolt.FreelistMapType})
	require.NoError(t, err)
	defer db.Close()
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	size := func() int64 {
		info, err := f.Stat()
		require.NoError(t, err)
		return info.Size()
	}
	r := rand.New(rand.NewPCG(1, 2))
	change := func() {
		require.NoError(t, db.Update(func(tx *bolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(fmt.Append(nil, r.IntN(3)))
			for range r.IntN(60) {
				key := fmt.Appendf(nil, "%04d", r.IntN(2000))
				if r.IntN(3) == 0 {
					err = b.Delete(key)
				} else {
					err = b.Put(key, bytes.Repeat([]byte{byte(r.Uint32())}, 1+r.IntN(100)*r.IntN(40)))
				}
				require.NoError(t, err)
			}
			return err
		}))
	}
	change()
	unchanged := 0
	for range long.N(t, 30, 5000) {
		w, err := pagecheck.NewWritten(f, size())
		require.NoError(t, err)
		before, err := os.ReadFile(path)
		require.NoError(t, err)
		first := w.Now()
		var reader *bolt.Tx
		for range 1 + r.IntN(8) {
			if reader == nil && r.IntN(4) == 0 {
				reader, err = db.Begin(false)
				require.NoError(t, err)
			}
			change()
			require.NoError(t, w.Follow(f, size()))
		}
		if reader != nil {
			require.NoError(t, reader.Rollback())
		}
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		now := w.Now()
		for id := uint64(2); id < now.End; id++ {
			page := after[id*1024:][:1024]
			same := id < first.End && bytes.Equal(before[id*1024:][:1024], page)
			if !now.Free(id) && !same {
				require.True(t, w.Has(id), "page %d", id)
			}
			if !now.Free(id) && !w.Has(id) {
				unchanged++
			}
			require.False(t, now.Free(id) && w.Has(id))
		}
	}
	assert.Positive(t, unchanged)
}
