//go:build slow

package buckets_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/read"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// leafFile is a bbolt file with 1 KiB pages and only the bucket snapshots. Its keys are those of
// machine 1. Unlike in a file of an engine, the pages are in the same places on every run.
type leafFile struct {
	path     string
	bytes    []byte
	root     int
	children []int // of the root, in the order of their keys
}

// newLeafFile stores each payload in an intact value, at the seqs from 1 on.
func newLeafFile(t *testing.T, payloads [][]byte) *leafFile {
	f := &leafFile{path: filepath.Join(t.TempDir(), "leaves.db")}
	db, err := bbolt.Open(f.path, 0o600, &bbolt.Options{PageSize: 1024, NoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(buckets.Snapshots)
		for i := 0; i < len(payloads) && err == nil; i++ {
			h := format.Header{Type: format.TypeSnapshot, Number: 1, Seq: uint64(i + 1), Raw: uint32(len(payloads[i]))}
			b.FillPercent = 1
			err = b.Put(buckets.AppendValueKey(nil, 1, h.Seq), format.AppendValue(nil, &h, payloads[i], nil))
		}
		return err
	}))
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		f.root = int(tx.Bucket(buckets.Snapshots).Root())
		return nil
	}))
	require.NoError(t, db.Close())
	f.bytes, err = os.ReadFile(f.path)
	require.NoError(t, err)
	if root := f.page(f.root); binary.NativeEndian.Uint16(root[8:]) == 1 { // a branch page
		for i := range int(binary.NativeEndian.Uint16(root[10:])) {
			f.children = append(f.children, int(binary.NativeEndian.Uint64(root[16+16*i+8:])))
		}
	}
	return f
}

func (f *leafFile) page(id int) []byte { return f.bytes[id*1024:][:1024] }

func (f *leafFile) overflow(id int) int { return int(binary.NativeEndian.Uint32(f.page(id)[12:])) }

// try calls fn in a write transaction on f.bytes, and rolls it back. If checked is false, every page
// counts as valid, like one that became corrupt after its check.
func (f *leafFile) try(t *testing.T, checked bool, fn func(b *buckets.Tree) error) error {
	require.NoError(t, os.WriteFile(f.path, f.bytes, 0o600))
	h, err := buckets.Open(f.path, buckets.Options{})
	require.NoError(t, err)
	if checked {
		h.CheckPages(false)
	}
	tx, err := h.Begin(true)
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() {
		done <- buckets.Proved(tx, func(tx *buckets.Tx) error {
			return fn(&buckets.Tree{Tx: tx, Name: buckets.Snapshots}) // The file has no checksums to update.
		})
	}()
	select {
	case err = <-done:
	case <-long.Hung(t):
		t.Fatal("the transaction hangs")
	}
	require.NoError(t, errors.Join(tx.Rollback(), h.Close()))
	return err
}

func payloadsOf(n, length int) (payloads [][]byte) {
	for range n {
		payloads = append(payloads, bytes.Repeat([]byte{'x'}, length))
	}
	return payloads
}

// TestProof_Overflow gives a page overflow pages that belong to other pages. A write to it would
// make bbolt free those, and later store something else in them.
func TestProof_Overflow(t *testing.T) {
	removeFirst := func(b *buckets.Tree) error { return b.Remove(buckets.AppendValueKey(nil, 1, 1)) }
	for _, page := range []string{"leaf", "branch"} {
		t.Run("count of a "+page, func(t *testing.T) {
			f := newLeafFile(t, payloadsOf(100, 10))
			require.NoError(t, f.try(t, true, removeFirst))
			f.page(map[string]int{"leaf": f.children[0], "branch": f.root}[page])[12] ^= 1
			require.ErrorIs(t, f.try(t, true, removeFirst), engine.ErrCorrupt)
		})
	}

	// Only the last value of this leaf reaches its overflow page, so its keys are valid without it.
	long := payloadsOf(100, 10)
	long[1] = bytes.Repeat([]byte{'x'}, 1500)
	t.Run("start of a longer leaf", func(t *testing.T) {
		f := newLeafFile(t, payloadsOf(100, 10))
		other := newLeafFile(t, long)
		require.Equal(t, 1, other.overflow(other.children[0]))
		require.Equal(t, f.children[0]+1, f.children[1])
		copy(f.page(f.children[0])[8:], other.page(other.children[0])[8:])
		require.ErrorIs(t, f.try(t, true, removeFirst), engine.ErrCorrupt)
	})
	t.Run("corrupt value", func(t *testing.T) { // It affects only its own machine.
		f := newLeafFile(t, long)
		f.page(f.children[0] + 1)[0] ^= 1
		require.NoError(t, f.try(t, true, removeFirst))
	})
	t.Run("value that looks like a page", func(t *testing.T) {
		f := newLeafFile(t, long)
		id := f.children[0] + 1
		header := binary.NativeEndian.AppendUint16(binary.NativeEndian.AppendUint64(nil, uint64(id)), 2)
		copy(long[1][1024-bytes.Index(f.bytes[f.children[0]*1024:], long[1]):], header)
		f = newLeafFile(t, long)
		require.Equal(t, header, f.page(id)[:len(header)])
		require.NoError(t, f.try(t, true, removeFirst))
	})
}

// TestProof_PageSizes checks that leaves of all sizes around a multiple of the page size are valid.
func TestProof_PageSizes(t *testing.T) {
	const exact = 2*1024 - 16 - 16 - buckets.ValueKeyLen - format.HeaderLen
	for length := exact - 1; length <= exact+1; length++ {
		f := newLeafFile(t, payloadsOf(1, length))
		require.Equal(t, 1+max(0, length-exact), f.overflow(f.root))
		require.NoError(t, f.try(t, true, func(b *buckets.Tree) error { b.Cursor().First(); return nil }))
	}
}

// TestCursor_MisplacedLeaf runs the loops that seek repeatedly on a tree in which one leaf has the
// keys of another.
func TestCursor_MisplacedLeaf(t *testing.T) {
	down := func(b *buckets.Tree) error {
		head := layout.Head{Number: 1, Seq: 100}
		require.NoError(t, b.Tx.Create())
		require.NoError(t, b.Tx.Bolt.Bucket(buckets.Machines).Put([]byte("a"), head.Append(nil, []byte("a"), new([format.HeadPartLen]byte), nil)))
		r := read.Reader{ReadBytes: 64 << 10, View: func(fn func(*buckets.Tx) error) error { return fn(b.Tx) }}
		want := engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All, Newest: true}
		_, err := r.Load(t.Context(), "a", want, func(engine.Item) error { return nil })
		return err
	}
	resumed := func(b *buckets.Tree) error {
		var from []byte
		for range 101 {
			cur := b.Cursor()
			cur.Seek(from)
			if from, _ = cur.Next(); from == nil {
				return nil
			}
		}
		return errors.New("no progress")
	}
	remove := func(b *buckets.Tree) error {
		_, err := new(layout.Writer).Remove(b, 1, 0, engine.All)
		return err
	}
	backward := func(b *buckets.Tree) error {
		cur := b.Cursor()
		for k, _ := cur.Last(); k != nil; k, _ = cur.Prev() {
		}
		return nil
	}
	for _, test := range []struct {
		name     string
		from, to int // the leaves
		loop     func(*buckets.Tree) error
	}{
		{"load, latest first", 5, 3, down},
		{"one key at a time", 1, 3, resumed},
		{"remove, lower keys", 1, 3, remove},
		{"remove, higher keys", 5, 3, remove},
		{"backward", 1, 3, backward},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newLeafFile(t, payloadsOf(100, 10))
			require.NoError(t, f.try(t, false, test.loop))
			copy(f.page(f.children[test.to])[8:], f.page(f.children[test.from])[8:])
			require.ErrorIs(t, f.try(t, false, test.loop), engine.ErrCorrupt)
		})
	}
}

// TestCursor_Seek checks that a search returns no key on the wrong side of the one it was given.
func TestCursor_Seek(t *testing.T) {
	f := newLeafFile(t, payloadsOf(100, 10))
	element := f.page(f.children[3])[16:]
	key := bytes.Clone(element[binary.NativeEndian.Uint32(element[4:]):][:buckets.ValueKeyLen]) // first in leaf 3
	for _, leaf := range []int{3, 4} {
		copy(f.page(f.children[leaf])[8:], f.page(f.children[1])[8:])
	}
	require.ErrorIs(t, f.try(t, false, func(b *buckets.Tree) error { b.Cursor().Seek(key); return nil }), engine.ErrCorrupt)

	f = newLeafFile(t, payloadsOf(100, 10))
	for leaf := 2; leaf <= 3; leaf++ { // Both move up, so that they are still in order.
		copy(f.page(f.children[leaf])[8:], f.page(f.children[leaf+2])[8:])
	}
	require.ErrorIs(t, f.try(t, false, func(b *buckets.Tree) error { b.Cursor().Before(key); return nil }), engine.ErrCorrupt)
}

// TestRemove_KeysOutOfReach removes keys that a cursor returns in order, but that a search does not
// find, because the root sends every search to its first child.
//
// There are twice as many keys as a writer removes at a time.
func TestRemove_KeysOutOfReach(t *testing.T) {
	for name, remove := range map[string]func(b *buckets.Tree) error{
		"values": func(b *buckets.Tree) error {
			_, err := new(layout.Writer).Remove(b, 1, 0, engine.All)
			return err
		},
		"index pages": func(b *buckets.Tree) error {
			b.Tx.Positions, b.Tx.Indexes = *b, *b
			w := feedindex.NewWriter(&layout.Writer{Tx: b.Tx})
			return w.RemovePages(b, feedindex.PageKey{First: 1, Last: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLeafFile(t, payloadsOf(2000, 1))
			require.NoError(t, f.try(t, false, remove))
			root := f.page(f.root)
			for i := 1; i < len(f.children); i++ {
				element := root[16+16*i:]
				element[binary.NativeEndian.Uint32(element)] = 0xff // the first byte of its key
			}
			require.ErrorIs(t, f.try(t, false, remove), engine.ErrCorrupt)
		})
	}
}

// TestCursor_Allocations checks that a cursor allocates no more than the bbolt cursor in it.
func TestCursor_Allocations(t *testing.T) {
	key := buckets.AppendValueKey(nil, 1, 50)
	var plain, wrapped float64
	require.NoError(t, newLeafFile(t, payloadsOf(100, 10)).try(t, false, func(b *buckets.Tree) error {
		var c *bbolt.Cursor
		raw := b.Tx.Bolt.Bucket(b.Name)
		plain = testing.AllocsPerRun(100, func() {
			c = raw.Cursor()
			c.Seek(key)
			c.Prev()
		})
		wrapped = testing.AllocsPerRun(100, func() { b.Cursor().Before(key) })
		return nil
	}))
	require.LessOrEqual(t, wrapped, plain)
}
