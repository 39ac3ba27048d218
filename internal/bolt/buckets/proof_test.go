package buckets

import (
	"bytes"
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
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// rawFile returns a bbolt file with 1 KiB pages, filled by one transaction for each function.
func rawFile(t *testing.T, fill ...func(tx *bbolt.Tx) error) *pointers.File {
	path := filepath.Join(t.TempDir(), "raw.db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 1024, NoSync: true})
	require.NoError(t, err)
	for _, fn := range fill {
		require.NoError(t, db.Update(fn))
	}
	require.NoError(t, db.Close())
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return pointers.Find(b)
}

// runRaw calls fn in a transaction on a file with the content b, and commits it if write is set. If
// whole is set, the content of every page counts as checked. Only in the commit is a panic
// recovered, and returned as corruption, as the engine does.
func runRaw(t *testing.T, path string, b []byte, whole, write bool, fn func(tx *Tx) error) error {
	require.NoError(t, os.WriteFile(path, b, 0o600))
	h, err := Open(path, Options{NoSync: true})
	require.NoError(t, err)
	h.CheckPages(whole)
	tx, err := h.Begin(write)
	require.NoError(t, err)
	if err = Proved(tx, fn); err == nil && write {
		if err = Guarded(tx.Commit); err != nil {
			err = errors.Join(engine.ErrCorrupt, err)
		}
	}
	if err != nil || !write {
		require.NoError(t, tx.Rollback())
	}
	require.NoError(t, h.Close())
	return err
}

// deepTree returns a file whose only bucket is that of the events, with n keys, four to a page.
func deepTree(t *testing.T, n int) (_ *pointers.File, keys [][]byte) {
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, "%0200d", i))
	}
	return rawFile(t, func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(Events)
		b.FillPercent = 1
		for _, key := range keys {
			err = errors.Join(err, b.Put(key, key[190:]))
		}
		return err
	}), keys
}

// TestProof_Pointers leads each pointer in a deep tree to each other page. A search or a cursor must
// report it, in both kinds of transaction.
func TestProof_Pointers(t *testing.T) {
	f, keys := deepTree(t, 80)
	scan := func(start, step func(*Cursor) (k, v []byte)) func(*Tree) error {
		return func(b *Tree) error {
			cur := b.Cursor()
			for k, _ := start(cur); k != nil; k, _ = step(cur) {
			}
			return nil
		}
	}
	readers := map[string]func(*Tree) error{
		"forward":  scan((*Cursor).First, (*Cursor).Next),
		"backward": scan((*Cursor).Last, (*Cursor).Prev),
		"get": func(b *Tree) error {
			for _, key := range keys {
				if b.Get(key) == nil {
					return errors.New("a key is silently missing")
				}
			}
			return nil
		},
	}
	path := filepath.Join(t.TempDir(), "test.db")
	try := func(file []byte, whole, write bool, fn func(*Tree) error) error {
		return runRaw(t, path, file, whole, write, func(tx *Tx) error { return fn(&tx.Events) })
	}
	for name, read := range readers {
		require.NoError(t, try(f.Bytes, false, false, read), name)
	}
	for i := 1; i < len(f.Pointers); i++ { // Pointer 0 leads to the bucket.
		p := f.Pointers[i]
		for k, to := range f.Pages {
			inSample := (i+k)%16 == 0 || to == p.Above[1]
			if to == p.To || (long.Quick() && !inSample) {
				continue
			}
			file := f.Redirect(i, to)
			whole := k%2 == 1
			// A pointer that skips a level leaves the other keys in order. The checksums reveal the loss.
			skipsPages := k > 0 && slices.Contains(f.Pointers[k-1].Above, p.To)
			for name, read := range readers {
				for _, write := range []bool{false, true} {
					if err := try(file, whole, write, read); !skipsPages {
						require.ErrorIs(t, err, engine.ErrCorrupt, "%s: page %d instead of %d", name, to, p.To)
					}
				}
			}
		}
	}
}

// TestProof_BranchKeys raises and lowers each key in the branch pages of a deep tree, so that a
// search may end in the leaf next to the right one. It must find its key or report the corruption.
func TestProof_BranchKeys(t *testing.T) {
	f, keys := deepTree(t, 80)
	finders := map[string]func(b *Tree, key []byte) bool{
		"get": func(b *Tree, key []byte) bool { return b.Get(key) != nil },
		"seek": func(b *Tree, key []byte) bool {
			k, _ := b.Cursor().Seek(key)
			return bytes.Equal(k, key)
		},
	}
	path := filepath.Join(t.TempDir(), "test.db")
	for i, p := range f.Pointers[1:] { // Pointer 0 leads to the bucket.
		element := p.At - 8
		start := element + int(binary.NativeEndian.Uint32(f.Bytes[element:]))
		first := slices.IndexFunc(keys, func(key []byte) bool { return bytes.HasPrefix(f.Bytes[start:], key) })
		if first == 0 || (long.Quick() && i%4 != 0) {
			continue
		}
		for _, by := range []int{-1, 1} {
			file := bytes.Clone(f.Bytes)
			copy(file[start:], keys[first+by])
			for name, finds := range finders {
				for way := range 12 {
					whole, write, from := way&1 != 0, way&2 != 0, first-way/4
					err := runRaw(t, path, file, whole, write, func(tx *Tx) error {
						for k := from; k <= first; k++ {
							if !finds(&tx.Events, keys[k]) {
								return fmt.Errorf("key %d is silently missing", k)
							}
						}
						return nil
					})
					if err != nil {
						require.ErrorIs(t, err, engine.ErrCorrupt, "%s, way %d: key %d changed by %d", name, way, first, by)
					}
				}
			}
		}
	}
}

// TestProof_Merges shrinks adjacent leaves of a deep tree, so that bbolt merges the same page again
// and again, and reaches branch pages far from those leaves. If bbolt reads a page whose pointer
// leads back up, the check must have reported that pointer before.
func TestProof_Merges(t *testing.T) {
	f, keys := deepTree(t, 240)
	path := filepath.Join(t.TempDir(), "test.db")
	for _, c := range []struct{ first, leaves int }{{0, 1}, {0, 3}, {28, 2}, {57, 3}} {
		shrink := func(tx *Tx) error {
			require.NoError(t, tx.Create())
			tx.Events.bucket().FillPercent = 100 // Every page that shrinks is then merged.
			for i := range c.leaves {
				require.NoError(t, tx.Events.removeUncounted(keys[4*(c.first+i)]))
			}
			tx.Sums.known = true
			return tx.Seal()
		}
		require.NoError(t, runRaw(t, path, f.Bytes, true, true, shrink))
		after, err := os.ReadFile(path)
		require.NoError(t, err)
		kept := pointers.Find(after).Pages
		var merged, spared int
		for i, p := range f.Pointers[1:] {
			parent := p.Above[len(p.Above)-1]
			if i > 0 && slices.Equal(f.Pointers[i].Above, p.Above) && long.Quick() {
				continue
			}
			to := p.Above[1+i%(len(p.Above)-1)]
			err := runRaw(t, path, f.Redirect(i+1, to), true, true, shrink)
			if slices.Contains(kept, parent) && err == nil {
				spared++
				continue
			}
			merged++
			require.ErrorIs(t, err, pagecheck.ErrDamaged, "%+v: page %d instead of %d", c, to, p.To)
		}
		require.Positive(t, merged)
		require.Positive(t, spared, "the check reads the whole tree")
	}
}

// TestPageCursor moves a pageCursor and a cursor of bbolt in the same way.
func TestPageCursor(t *testing.T) {
	f, keys := deepTree(t, 80)
	rng := rand.New(rand.NewPCG(1, 1))
	require.NoError(t, runRaw(t, filepath.Join(t.TempDir(), "test.db"), f.Bytes, false, false, func(tx *Tx) error {
		got, want := tx.Events.plainCursor().(*pageCursor), tx.Events.bucket().Cursor()
		for range 2000 {
			key := keys[rng.IntN(len(keys))]
			key = [][]byte{nil, afterAll, key, append(slices.Clip(key), 0)}[rng.IntN(4)]
			require.Equal(t, tx.Events.bucket().Get(key), tx.Events.Get(key))
			seek := func(c plainCursor) (k, v []byte) { return c.Seek(key) }
			move := []func(plainCursor) (k, v []byte){seek, seek, plainCursor.Last}[rng.IntN(3)]
			for range 6 {
				wantKey, wantValue := move(want)
				k, v := move(got)
				require.Equal(t, wantKey, k)
				require.Equal(t, wantValue, v)
				move = []func(plainCursor) (k, v []byte){plainCursor.Next, plainCursor.Prev}[rng.IntN(2)]
			}
		}
		return nil
	}))
}

// TestProof_BucketPointers makes cycles in the list of buckets, and in a journal that is removed.
func TestProof_BucketPointers(t *testing.T) {
	f := rawFile(t, func(tx *bbolt.Tx) (err error) {
		for i := range 8 { // so that the list has a branch page
			_, failed := tx.CreateBucket(fmt.Appendf(nil, "%0200d", i))
			err = errors.Join(err, failed)
		}
		return err
	}, func(tx *bbolt.Tx) error {
		return NewTx(tx).AddToSpare(0, 2, make([]byte, 2000))
	})
	require.Greater(t, len(f.Pointers), 4)
	path := filepath.Join(t.TempDir(), "test.db")
	remove := func(tx *Tx) error {
		_, err := tx.Names()
		return errors.Join(err, tx.RemoveSpare())
	}
	require.NoError(t, runRaw(t, path, f.Bytes, true, true, remove))
	for i, p := range f.Pointers {
		for _, to := range append(p.Above, 0) { // 0 makes a bucket look inline.
			require.ErrorIs(t, runRaw(t, path, f.Redirect(i, to), true, true, remove), engine.ErrCorrupt, "page %d instead of %d", to, p.To)
		}
	}
}

// TestProof_InlineBranch turns the page of an inline bucket into a branch whose child is page 0,
// which bbolt takes for that same page.
func TestProof_InlineBranch(t *testing.T) {
	const key = "the only key"
	f := rawFile(t, func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(Events)
		return errors.Join(err, b.Put([]byte(key), nil))
	})
	page := f.Bytes[bytes.Index(f.Bytes, []byte(key))-32:]
	binary.NativeEndian.PutUint16(page[8:], 1)
	clear(page[16:32])
	path := filepath.Join(t.TempDir(), "test.db")
	for name, use := range map[string]func(*Tree){
		"get":  func(b *Tree) { b.Get([]byte(key)) },
		"seek": func(b *Tree) { b.Cursor().First() },
		"last": func(b *Tree) { b.Cursor().Last() },
	} {
		for _, write := range []bool{false, true} {
			err := runRaw(t, path, f.Bytes, true, write, func(tx *Tx) error {
				use(&tx.Events)
				return nil
			})
			require.ErrorIs(t, err, engine.ErrCorrupt, name)
		}
	}
}

// A transaction that inserts many keys between two leaves checks those leaves only once. Each check
// allocates.
func TestProof_GapIsCheckedOnce(t *testing.T) {
	f, keys := deepTree(t, 16)
	require.NoError(t, runRaw(t, filepath.Join(t.TempDir(), "test.db"), f.Bytes, true, true, func(tx *Tx) error {
		for i, key := range keys {
			after := append(bytes.Clone(key), 1)
			assert.Zero(t, testing.AllocsPerRun(10, func() { tx.Events.prove(after) }), "after key %d", i)
		}
		return nil
	}))
}

// A cursor that is already in a leaf must check the next leaf too, if a search ends after its last
// key.
func TestProof_BranchKeysSecondSeek(t *testing.T) {
	f, keys := deepTree(t, 16)
	path := filepath.Join(t.TempDir(), "test.db")
	for _, k := range f.BranchKeys(len(keys[0]), nil) {
		first := slices.IndexFunc(keys, func(key []byte) bool { return bytes.Equal(key, k.Key) })
		if first == 0 {
			continue
		}
		file := bytes.Clone(f.Bytes)
		copy(file[k.At:], keys[first+1])
		for _, write := range []bool{false, true} {
			err := runRaw(t, path, file, true, write, func(tx *Tx) error {
				cur := tx.Events.Cursor()
				cur.Seek(keys[first-1])
				if got, _ := cur.Seek(keys[first]); !bytes.Equal(got, keys[first]) {
					return fmt.Errorf("key %d is silently missing", first)
				}
				return nil
			})
			if err != nil {
				assert.ErrorIs(t, err, engine.ErrCorrupt, "write: %t", write)
			}
		}
	}
}
