package bolt

import (
	"cmp"
	"encoding/binary"
	"os"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// withFixedLayout makes the same transactions write the same pages in every run. A test that
// corrupts a file by page or offset needs that for its seed to repeat a failure.
func withFixedLayout(c config) config {
	c.firstFit = true
	c.hold = notHeld
	c.seams.commit = commitInOrder
	return c
}

// commitInOrder merges and writes the pages of each bucket before it commits. bbolt would do both
// in the order of a map.
func commitInOrder(tx *buckets.Tx) error {
	for _, t := range append(tx.Summed(), &tx.Counters) {
		b := tx.Bolt.Bucket(t.Name)
		if b == nil {
			continue
		}
		nodes := reflect.ValueOf(b).Elem().FieldByName("nodes")
		ids := nodes.MapKeys()
		slices.SortFunc(ids, func(a, b reflect.Value) int { return cmp.Compare(a.Uint(), b.Uint()) })
		for _, id := range ids {
			if n := nodes.MapIndex(id); n.IsValid() { // It may have been merged into another.
				rebalanceNode(n.UnsafePointer())
			}
		}
		if !inlineable(b) {
			if err := spillBucket(b); err != nil {
				return err
			}
		}
	}
	return tx.Commit()
}

//go:linkname rebalanceNode go.etcd.io/bbolt.(*node).rebalance
func rebalanceNode(unsafe.Pointer)

//go:linkname inlineable go.etcd.io/bbolt.(*Bucket).inlineable
func inlineable(*bbolt.Bucket) bool

//go:linkname spillBucket go.etcd.io/bbolt.(*Bucket).spill
func spillBucket(*bbolt.Bucket) error

// layoutOf returns the header of each leaf page of a file, the header and the elements of each branch
// page, and an empty string for every other page. The lengths of values vary with times and random IDs.
func layoutOf(file []byte) (pages []string) {
	for page := range slices.Chunk(file, pageSizeIn(file)) {
		length := 0
		if binary.NativeEndian.Uint64(page) == uint64(len(pages)) && binary.NativeEndian.Uint16(page[8:]) <= 2 {
			length = 16
			if isBranch := binary.NativeEndian.Uint16(page[8:]) == 1; isBranch {
				length = min(len(page), 16+16*int(binary.NativeEndian.Uint16(page[10:])))
			}
		}
		pages = append(pages, string(page[:length]))
	}
	return pages
}

// TestFixtures_SameLayout creates each file twice that other tests corrupt by page or offset.
func TestFixtures_SameLayout(t *testing.T) {
	long.Sweep(t)
	t.Parallel()
	read := func(t *testing.T, path string) []byte {
		file, err := os.ReadFile(path)
		require.NoError(t, err)
		return file
	}
	features := func(t *testing.T, c config) []byte {
		path, _ := featuresFile(t, c)
		return read(t, path)
	}
	last := func(r *recordedRun) []byte { return r.files[len(r.files)-1] }
	for name, create := range map[string]func(*testing.T) []byte{
		"fixed":     func(t *testing.T) []byte { return read(t, fixedFile(t, 4096, usageWrites(4, 500))) },
		"sample":    func(t *testing.T) []byte { return read(t, sampleFile(t)) },
		"crowded":   func(t *testing.T) []byte { return read(t, crowdedFile(t, 1500, deferred(0))) },
		"deep":      func(t *testing.T) []byte { file, _ := deepFile(t); return file },
		"grown":     func(t *testing.T) []byte { _, file := grownFile(t); return file },
		"features":  func(t *testing.T) []byte { return features(t, config{}) },
		"journal":   func(t *testing.T) []byte { return features(t, config{journalBytes: 64 << 10}) },
		"encrypted": func(t *testing.T) []byte { return features(t, keyed(t, 64<<10, 1)) },
		"run":       func(t *testing.T) []byte { return last(recordRun(t, 1, 25)) },
		"moves":     func(t *testing.T) []byte { return last(recordMoves(t, 1, 128<<10)) },
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, layoutOf(create(t)), layoutOf(create(t))) })
	}
}
