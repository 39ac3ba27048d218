package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// valuesOf returns the values of a machine number in the buckets that hold machines.
func valuesOf(t *testing.T, path string, number uint64) map[string]string {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	all := map[string]string{}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{bucketMachines, bucketEvents, bucketSnapshots, bucketNumbers} {
			require.NoError(t, tx.Bucket(name).ForEach(func(k, v []byte) error {
				if format.PeekHeader(v).Number == number {
					all[string(name)+" "+string(k)] = string(v)
				}
				return nil
			}))
		}
		return nil
	}))
	return all
}

// TestSalvage_Encrypted: values that cannot be read, because they are encrypted or of a newer
// format, are carried over as they are.
func TestSalvage_Encrypted(t *testing.T) {
	path := sampleFile(t)
	to := filepath.Join(t.TempDir(), "new.db")
	change(t, path, func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{bucketMachines, bucketEvents, bucketSnapshots} {
			b := tx.Bucket(name)
			var keys [][]byte
			require.NoError(t, b.ForEach(func(k, v []byte) error {
				if format.PeekHeader(v).Number == 1 {
					keys = append(keys, bytes.Clone(k))
				}
				return nil
			}))
			for _, k := range keys {
				v := bytes.Clone(b.Get(k))
				v[7] |= 1 << 2
				binary.BigEndian.PutUint32(v[format.HeaderLen-4:], format.Checksum(v))
				require.NoError(t, b.Put(k, v))
			}
		}
		return nil
	})
	rep, err := Salvage(t.Context(), path, to, SalvageOptions{})
	require.NoError(t, err)
	assert.EqualValues(t, 2, rep.Encrypted, "the heads of the other machine are not the library's")
	assert.EqualValues(t, 2, rep.Machines)
	for number := range uint64(2) {
		assert.Equal(t, valuesOf(t, path, number+1), valuesOf(t, to, number+1), "machine number %d", number+1)
	}
}

// TestSalvage_Refuses checks that nothing is changed if the salvage cannot be performed.
func TestSalvage_Refuses(t *testing.T) {
	path := sampleFile(t)
	dir := t.TempDir()
	there := filepath.Join(dir, "there.db")
	require.NoError(t, os.WriteFile(there, []byte("mine"), 0o600))
	_, err := Salvage(t.Context(), path, there, SalvageOptions{})
	require.ErrorContains(t, err, "choose another path")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Salvage(ctx, path, filepath.Join(dir, "new.db"), SalvageOptions{})
	require.ErrorIs(t, err, context.Canceled)
	e, err := openWith(path, config{})
	require.NoError(t, err)
	_, err = Salvage(t.Context(), path, filepath.Join(dir, "new.db"), SalvageOptions{})
	require.ErrorIs(t, err, engine.ErrLocked)
	require.NoError(t, e.Close())
	_, err = Salvage(t.Context(), filepath.Join(dir, "no.db"), filepath.Join(dir, "new.db"), SalvageOptions{})
	require.ErrorIs(t, err, os.ErrNotExist)
	_, err = Salvage(t.Context(), there, filepath.Join(dir, "new.db"), SalvageOptions{})
	require.ErrorIs(t, err, engine.ErrForeign, "it has nothing of a database")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, left, 1, "no temporary file stays")
}

// TestSalvage_Progress checks that the reported progress grows to the total, which is known from
// the start.
func TestSalvage_Progress(t *testing.T) {
	const size = 3 << 20
	path := sampleFile(t)
	require.NoError(t, os.Truncate(path, size))
	var seen []int64
	_, err := Salvage(t.Context(), path, filepath.Join(t.TempDir(), "new.db"), SalvageOptions{Progress: func(done, total int64) {
		assert.Equal(t, int64(2*size), total)
		seen = append(seen, done)
	}})
	require.NoError(t, err)
	require.True(t, slices.IsSorted(seen), "%v", seen)
	assert.Less(t, seen[0], int64(size), "while it is read")
	assert.Equal(t, int64(2*size), seen[len(seen)-1])
}

// TestSalvage_Killed copies the temporary files at each step, as a killed process would leave them.
// The next salvage into the directory must remove them, whatever the name of its destination.
func TestSalvage_Killed(t *testing.T) {
	path := sampleFile(t)
	dir := t.TempDir()
	steps := 0
	killed := filepath.Join(t.TempDir(), "killed")
	_, err := Salvage(t.Context(), path, filepath.Join(dir, "new.db"), SalvageOptions{Progress: func(int64, int64) {
		steps++
		require.NoError(t, os.CopyFS(filepath.Join(killed, fmt.Sprint(steps)), os.DirFS(dir)))
	}})
	require.NoError(t, err)
	require.Greater(t, steps, 1)
	for step := range steps {
		dir := filepath.Join(killed, fmt.Sprint(step+1))
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.NotEmpty(t, entries)
		_, err = Salvage(t.Context(), path, filepath.Join(dir, "other.db"), SalvageOptions{})
		require.NoError(t, err)
		entries, err = os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, 1, "step %d", step)
	}
}
