package pagecheck_test

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestShorter truncates the free pages at the end of files. After each write, even a half-completed
// one, the file must be intact and have the same content. Finally bbolt must be able to use it
// without finding errors.
func TestShorter(t *testing.T) {
	fill := func(name string, from, n, size int) func(tx *bolt.Tx) error {
		return func(tx *bolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte(name))
			for i := range n {
				err = errors.Join(err, b.Put(fmt.Appendf(nil, "%06d", from+i), make([]byte, size)))
			}
			return err
		}
	}
	remove := func(name string) func(tx *bolt.Tx) error {
		return func(tx *bolt.Tx) error { return tx.DeleteBucket([]byte(name)) }
	}
	for name, make := range map[string]func() []byte{
		"few free": func() []byte {
			return file(t, 4096, fill("a", 0, 1000, 100), fill("b", 0, 500, 1000), remove("b"), fill("a", 0, 1, 1))
		},
		"small pages": func() []byte {
			return file(t, 1024, fill("a", 0, 1000, 100), fill("b", 0, 3000, 300), remove("b"), fill("a", 0, 1, 1))
		},
		"all at end": func() []byte { return file(t, 4096, fill("a", 0, 10, 10), fill("b", 0, 5000, 500), remove("b")) },
		"over 65,534": func() []byte {
			return file(t, 1024, fill("a", 0, 1, 1), fill("b", 0, 80, 1<<20), fill("c", 0, 10, 10), remove("b"), fill("d", 0, 10, 10))
		},
		"nothing free": func() []byte { return file(t, 4096, fill("a", 0, 1000, 100)) },
	} {
		t.Run(name, func(t *testing.T) {
			if name == "over 65,534" {
				long.Skip(t, "it writes 80 MB")
			}
			b := make()
			t.Run("packed", func(t *testing.T) { packs(t, b) })
			metas := pagecheck.ReadMetas(bytes.NewReader(b))
			c, err := pagecheck.New(bytes.NewReader(b), int64(len(b)), &metas)
			require.NoError(t, err)
			s := pagecheck.NewShorter(c, 3*4096)
			require.Equal(t, name == "nothing free", s == nil)
			require.True(t, pagecheck.NewShorter(c, int64(len(b))) == nil)
			if s == nil {
				return
			}
			cuts(t, b, s)
		})
	}
}

// packs moves all pages of a file together, if free pages lie between them.
func packs(t *testing.T, b []byte) {
	metas := pagecheck.ReadMetas(bytes.NewReader(b))
	c, err := pagecheck.New(bytes.NewReader(b), int64(len(b)), &metas)
	require.NoError(t, err)
	free := int64(c.Report().Free)
	used := int64(c.Report().Pages - c.Report().Free)
	page := int64(metas.Newest().PageSize)
	var parts []pagecheck.Part
	bytesMoved := int64(0)
	s := pagecheck.NewPacked(c, 3*page, 1<<30, func(p pagecheck.Part) error {
		bytesMoved += int64(len(p.Bytes))
		parts = append(parts, pagecheck.Part{At: p.At, Bytes: bytes.Clone(p.Bytes)})
		return nil
	})
	if free < used/10+64 {
		return
	}
	require.NotNil(t, s)
	require.Less(t, s.Size, (used+used/10+64)*page)
	s.Tree = parts
	if len(parts) > 0 {
		writes := 0
		count := func(pagecheck.Part) error { writes++; return nil }
		require.Nil(t, pagecheck.NewPacked(c, 3*page, bytesMoved-1, count), "too much to move")
		writes = 0
		require.Nil(t, pagecheck.NewPacked(c, 3*page, bytesMoved/2, count))
		require.Zero(t, writes, "it is known before anything is moved")
		require.Nil(t, pagecheck.NewPacked(c, 3*page, 1<<30, func(pagecheck.Part) error { return errors.New("full") }))
	}
	cuts(t, b, s)
}

// TestPacked_LongValue: a value that is longer than any row of free pages before it stays where it
// is, and the file ends after it.
func TestPacked_LongValue(t *testing.T) {
	const long = 100 // pages
	put := func(name string, from, n, size int) func(tx *bolt.Tx) error {
		return func(tx *bolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte(name))
			for i := range n {
				err = errors.Join(err, b.Put(fmt.Appendf(nil, "%06d", from+i), make([]byte, size)))
			}
			return err
		}
	}
	remove := func(name string) func(tx *bolt.Tx) error {
		return func(tx *bolt.Tx) error { return tx.DeleteBucket([]byte(name)) }
	}
	var fill []func(tx *bolt.Tx) error
	for i := range 40 { // pages of both buckets take turns
		fill = append(fill, put("stays", i*30, 30, 1000), put("goes", i*60, 60, 1000))
	}
	b := file(t, 4096, append(fill, remove("goes"), put("long", 0, 1, long*4096), put("after", 0, 3000, 1000), remove("after"))...)
	metas := pagecheck.ReadMetas(bytes.NewReader(b))
	c, err := pagecheck.New(bytes.NewReader(b), int64(len(b)), &metas)
	require.NoError(t, err)
	var parts []pagecheck.Part
	s := pagecheck.NewPacked(c, 4096, 1<<30, func(p pagecheck.Part) error {
		require.Less(t, len(p.Bytes), long*4096)
		parts = append(parts, pagecheck.Part{At: p.At, Bytes: bytes.Clone(p.Bytes)})
		return nil
	})
	require.NotNil(t, s)
	require.Greater(t, int64(len(b))-s.Size, int64(long*4096))
	require.Less(t, len(parts), 10, "pages before it were moved")
	s.Tree = parts
	cuts(t, b, s)
	shorter := int64(c.Report().Pages)*4096 - s.Size + 4096
	require.Nil(t, pagecheck.NewPacked(c, shorter, 1<<30, func(pagecheck.Part) error { t.Error("it is known before anything is moved"); return nil }))
}

// cuts applies the writes of s, and then uses the file.
func cuts(t *testing.T, b []byte, s *pagecheck.Shorter) {
	before := content(t, b)
	now := bytes.Clone(b)
	for i, part := range slices.Concat(s.Tree, []pagecheck.Part{s.List, s.Metas[0], s.Metas[1]}) {
		if i < len(s.Tree) && i%50 > 0 {
			copy(now[part.At:], part.Bytes)
			continue
		}
		torn := bytes.Clone(now)
		copy(torn[part.At:], part.Bytes[:len(part.Bytes)/2])
		require.Equal(t, before, content(t, torn), "half of part %d", i)
		copy(now[part.At:], part.Bytes)
		require.Equal(t, before, content(t, now), "part %d", i)
	}
	now = now[:s.Size]
	require.Equal(t, before, content(t, now))
	path := filepath.Join(t.TempDir(), "test.db")
	require.NoError(t, os.WriteFile(path, now, 0o600))
	db, err := bolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bolt.Tx) error {
		e, err := tx.CreateBucket([]byte("e"))
		for i := range 3000 {
			err = errors.Join(err, e.Put(fmt.Appendf(nil, "%06d", i), make([]byte, 100)))
		}
		return err
	}))
	require.NoError(t, db.View(func(tx *bolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	}))
	require.NoError(t, db.Close())
}

// content checks a file and returns a hash of its content.
func content(t *testing.T, b []byte) uint64 {
	t.Helper()
	h := fnv.New64a()
	_, err := check(b, func(bucket string, key, value []byte) { fmt.Fprint(h, bucket, key, len(value)) })
	require.NoError(t, err)
	return h.Sum64()
}
