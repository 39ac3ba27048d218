package salvage_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/salvage"
)

func TestMain(m *testing.M) { os.Exit(long.Run(m)) }

// sampleFile returns a closed file with two machines, whose heads are not the library's. The first
// has two blocks of events, and a snapshot of several pieces.
func sampleFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test.db")
	e, err := bolt.Open(path, &bolt.Options{Journal: -1})
	require.NoError(t, err)
	noise := make([]byte, 6000)
	rand.NewChaCha8([32]byte{}).Read(noise)
	events := []engine.Event{{Bytes: []byte("first")}, {Bytes: []byte("second")}}
	for _, w := range []engine.Write{
		{Machine: "a", Schema: 1, Seq: 2, Snapshots: []engine.Snapshot{{Seq: 0, Bytes: []byte("base")}}},
		{Machine: "b", Schema: 1, Seq: 2, Snapshots: []engine.Snapshot{{Seq: 0, Bytes: []byte("base")}}},
		{Machine: "a", Schema: 2, Expect: 2, Seq: 4, Snapshots: []engine.Snapshot{{Seq: 4, Bytes: noise}}},
	} {
		w.Kind, w.Events, w.Head = 1, events, []byte("head of "+w.Machine)
		out := make([]engine.Result, 1)
		require.NoError(t, e.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{w}}}, out))
		require.NoError(t, out[0].Err)
	}
	require.NoError(t, e.Close())
	return path
}

// valuesOf returns the values of a machine number in the buckets that hold machines.
func valuesOf(t *testing.T, path string, number uint64) map[string]string {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	all := map[string]string{}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{buckets.Machines, buckets.Events, buckets.Snapshots, buckets.Numbers} {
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

// TestFile_Encrypted: values that cannot be read, because they are encrypted or of a newer
// format, are carried over as they are.
func TestFile_Encrypted(t *testing.T) {
	path := sampleFile(t)
	to := filepath.Join(t.TempDir(), "new.db")
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{buckets.Machines, buckets.Events, buckets.Snapshots} {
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
	require.NoError(t, errors.Join(err, db.Close()))
	rep, err := salvage.File(t.Context(), path, to, nil)
	require.NoError(t, err)
	assert.EqualValues(t, 2, rep.Encrypted, "the heads of the other machine are not the library's")
	assert.EqualValues(t, 2, rep.Machines)
	for number := range uint64(2) {
		assert.Equal(t, valuesOf(t, path, number+1), valuesOf(t, to, number+1), "machine number %d", number+1)
	}
}

// TestFile_Refuses checks that nothing is changed if the salvage cannot be performed.
func TestFile_Refuses(t *testing.T) {
	path := sampleFile(t)
	dir := t.TempDir()
	there := filepath.Join(dir, "there.db")
	require.NoError(t, os.WriteFile(there, []byte("mine"), 0o600))
	_, err := salvage.File(t.Context(), path, there, nil)
	require.ErrorContains(t, err, "choose another path")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = salvage.File(ctx, path, filepath.Join(dir, "new.db"), nil)
	require.ErrorIs(t, err, context.Canceled)
	e, err := bolt.Open(path, nil)
	require.NoError(t, err)
	_, err = salvage.File(t.Context(), path, filepath.Join(dir, "new.db"), nil)
	require.ErrorIs(t, err, engine.ErrLocked)
	require.NoError(t, e.Close())
	_, err = salvage.File(t.Context(), filepath.Join(dir, "no.db"), filepath.Join(dir, "new.db"), nil)
	require.ErrorIs(t, err, os.ErrNotExist)
	_, err = salvage.File(t.Context(), there, filepath.Join(dir, "new.db"), nil)
	require.ErrorIs(t, err, engine.ErrForeign, "it has nothing of a database")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Len(t, left, 1, "no temporary file stays")
}

// TestFile_Progress checks that the reported progress grows to the total, which is known from
// the start.
func TestFile_Progress(t *testing.T) {
	const size = 3 << 20
	path := sampleFile(t)
	require.NoError(t, os.Truncate(path, size))
	var seen []int64
	_, err := salvage.File(t.Context(), path, filepath.Join(t.TempDir(), "new.db"), &salvage.Options{Progress: func(done, total int64) {
		assert.Equal(t, int64(2*size), total)
		seen = append(seen, done)
	}})
	require.NoError(t, err)
	require.True(t, slices.IsSorted(seen), "%v", seen)
	assert.Less(t, seen[0], int64(size), "while it is read")
	assert.Equal(t, int64(2*size), seen[len(seen)-1])
}

// TestFile_Killed copies the temporary files at each step, as a killed process would leave them.
// The next salvage into the directory must remove them, whatever the name of its destination.
func TestFile_Killed(t *testing.T) {
	path := sampleFile(t)
	dir := t.TempDir()
	steps := 0
	killed := filepath.Join(t.TempDir(), "killed")
	_, err := salvage.File(t.Context(), path, filepath.Join(dir, "new.db"), &salvage.Options{Progress: func(int64, int64) {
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
		_, err = salvage.File(t.Context(), path, filepath.Join(dir, "other.db"), nil)
		require.NoError(t, err)
		entries, err = os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, entries, 1, "step %d", step)
	}
}
