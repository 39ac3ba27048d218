package pagecheck

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// builtFile returns a file whose bucket fill has filled, with the bucket's root and statistics.
func builtFile(t *testing.T, fill func(*bbolt.Bucket)) (f File, root uint64, stats bbolt.BucketStats) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 1024, NoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		require.NoError(t, err)
		fill(b)
		return nil
	}))
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("b"))
		root = uint64(b.Root())
		stats = b.Stats()
		f = File{Page: 1024, Pages: uint64(tx.Size() / 1024)}
		return nil
	}))
	require.NoError(t, db.Close())
	image, err := os.ReadFile(path)
	require.NoError(t, err)
	f.R = bytes.NewReader(image)
	return f, root, stats
}

// putRepeated stores n entries, each with a value that repeats its key.
func putRepeated(t *testing.T, b *bbolt.Bucket, n int, repeats func(i int) int) {
	for i := range n {
		key := fmt.Appendf(nil, "%05d", i)
		require.NoError(t, b.Put(key, bytes.Repeat(key, repeats(i))))
	}
}

func TestEach_OneReadForEachLeaf(t *testing.T) {
	f, root, stats := builtFile(t, func(b *bbolt.Bucket) { putRepeated(t, b, 3000, func(int) int { return 4 }) })
	require.Greater(t, stats.Depth, 2)
	want := stats.LeafPageN + 3*stats.BranchPageN
	reads := &countedReads{r: f.R}
	f.R = reads

	_, err := f.Each(root, []byte("00001"), 1<<20, func(_, _ []byte) {}, nil)
	require.NoError(t, err)
	assert.Equal(t, want, reads.n, "Each")

	reads.n = 0
	_, err = f.Measure(root, nil, 1<<20, new(Usage))
	require.NoError(t, err)
	assert.Equal(t, want, reads.n, "Measure")
}

// Leaves with and without overflow pages alternate, and use different buffers.
func TestEachSound_ValuesOfAllSizes(t *testing.T) {
	repeats := func(i int) int { return i % 7 * (i % 90) }
	f, root, stats := builtFile(t, func(b *bbolt.Bucket) { putRepeated(t, b, 1000, repeats) })
	require.Positive(t, stats.LeafOverflowN)
	i := 0
	_, err := f.Each(root, nil, 1<<20, func(key, value []byte) {
		require.Equal(t, fmt.Sprintf("%05d", i), string(key))
		require.Equal(t, string(bytes.Repeat(key, repeats(i))), string(value))
		i++
	}, func(_ []byte, err error) { t.Error(err) })
	require.NoError(t, err)
	assert.Equal(t, 1000, i)
}

// The visit of a nested bucket leaves the rest of the leaf that refers to it intact.
func TestMeasure_SeveralBucketsInOneLeaf(t *testing.T) {
	f, root, _ := builtFile(t, func(b *bbolt.Bucket) {
		for i := range 3 {
			inner, err := b.CreateBucket(fmt.Append(nil, i))
			require.NoError(t, err)
			putRepeated(t, inner, 200, func(int) int { return i + 1 })
		}
	})
	f.Nested = true
	var u Usage
	_, err := f.Measure(root, nil, 1<<20, &u)
	require.NoError(t, err)
	assert.Equal(t, Usage{Entries: 600, KeyBytes: 600 * 5, ValueBytes: 200 * 5 * (1 + 2 + 3), Pages: u.Pages}, u)
}

// A file that ends inside a leaf is corrupt exactly if an entry is cut off.
func TestEach_TruncatedLeaf(t *testing.T) {
	for name, repeats := range map[string]int{"one page": 40, "overflow pages": 150} {
		t.Run(name, func(t *testing.T) {
			f, root, _ := builtFile(t, func(b *bbolt.Bucket) { putRepeated(t, b, 3, func(int) int { return repeats }) })
			used := int64(headerSize + 3*(elementSize+5+5*repeats))
			whole := f.R
			for length := range used + 10 {
				f.R = io.NewSectionReader(whole, 0, int64(root)*f.Page+length)
				seen := 0
				_, err := f.Each(root, nil, 1, func(_, _ []byte) { seen++ }, nil)
				if length < used {
					require.ErrorIs(t, err, ErrDamaged, "%d bytes", length)
					require.Zero(t, seen)
				} else {
					require.NoError(t, err, "%d bytes", length)
					require.Equal(t, 3, seen)
				}
			}
		})
	}
}
