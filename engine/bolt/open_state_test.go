package bolt

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// withCountersSwapped returns the content of a file with 1 KiB pages, in which the root pages of the
// counters and of another bucket have changed places.
func withCountersSwapped(t *testing.T, path string, bucket []byte) []byte {
	const page = 1024
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	db, err := openRaw(path, bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		content := func(name []byte) []byte {
			root := tx.Bucket(name).Root()
			require.NotZero(t, root)
			return file[root*page:][8:page]
		}
		counters, other := content(buckets.Counters), content(bucket)
		was := bytes.Clone(counters)
		copy(counters, other)
		copy(other, was)
		return nil
	}))
	return file
}

// If the page of the counters changes places with the root page of another bucket, that bucket loses
// its entries together with the checksum that would reveal the loss.
func TestOpen_CountersInAnotherBucket(t *testing.T) {
	healthy, _ := deepFile(t)
	for _, bucket := range [][]byte{buckets.Machines, buckets.Events, buckets.Snapshots} {
		file := withCountersSwapped(t, write(t, healthy), bucket)
		for _, c := range []config{{}, {readOnly: true}, asLarge} {
			_, err := openWith(write(t, file), c)
			assert.ErrorIs(t, err, engine.ErrCorrupt, "%s", bucket)
		}
	}
}

// A head that has the key of the counters must not hide that the two buckets have changed places.
func TestOpen_HeadInPlaceOfCounters(t *testing.T) {
	for _, machine := range []string{"other", string(buckets.CountersKey)} {
		t.Run(machine, func(t *testing.T) {
			writes := []engine.Write{writeOf(machine, 0, 1)}
			for i := range 40 {
				writes = append(writes, writeOf(machineName(i), 0, 1))
			}
			file := withCountersSwapped(t, fixedFile(t, 1024, writes), buckets.Machines)
			for _, c := range []config{{}, {readOnly: true}, asLarge} {
				c.logger = slog.New(slog.DiscardHandler)
				e, err := openWith(write(t, file), c)
				if !assert.ErrorIs(t, err, engine.ErrCorrupt) && err == nil {
					head, err := e.Load(t.Context(), machineName(0), everything, func(engine.Item) error { return nil })
					t.Logf("a machine with one event loads as %+v, %v", head, err)
					_ = e.Close()
				}
			}
		})
	}
}
