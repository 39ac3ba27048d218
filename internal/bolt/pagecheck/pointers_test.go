package pagecheck_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/test/pointers"
)

// tangle is a file whose pointers a test redirects. It has a deep tree, nested buckets, and free
// pages before them. Each transaction changes one bucket, so the layout is the same in every run.
type tangle struct {
	*pointers.File
	keys [][]byte // of the deep tree
	root uint64   // of the deep tree
}

func newTangle(t testing.TB) *tangle {
	g := new(tangle)
	for i := range 40 {
		g.keys = append(g.keys, fmt.Appendf(nil, "%0200d", i))
	}
	fill := []func(*bolt.Tx) error{func(tx *bolt.Tx) error {
		b, err := tx.CreateBucket([]byte("gone"))
		return errors.Join(err, b.Put([]byte("k"), make([]byte, 100<<10)))
	}, func(tx *bolt.Tx) error {
		b, err := tx.CreateBucket([]byte("deep"))
		for _, key := range g.keys {
			err = errors.Join(err, b.Put(key, []byte("v")))
		}
		return err
	}}
	for i := range 3 {
		fill = append(fill, func(tx *bolt.Tx) error {
			outer, err := tx.CreateBucketIfNotExists([]byte("nest"))
			inner, err2 := outer.CreateBucket([]byte{byte('0' + i)})
			return errors.Join(err, err2, inner.Put([]byte("k"), make([]byte, 2000)))
		})
	}
	g.File = pointers.Find(file(t, 1024, append(fill, func(tx *bolt.Tx) error {
		g.root = uint64(tx.Bucket([]byte("deep")).Root())
		return tx.DeleteBucket([]byte("gone"))
	})...))
	return g
}

// rationed fails the test when a walk has read more than a few times the size of the file.
type rationed struct {
	t    testing.TB
	b    []byte
	left int
}

func ration(t testing.TB, b []byte) *rationed { return &rationed{t, b, 4 * len(b)} }

func (r *rationed) ReadAt(b []byte, at int64) (int, error) {
	r.left -= len(b)
	if r.left < 0 {
		r.t.Fatal("the walk does not end")
	}
	return bytes.NewReader(r.b).ReadAt(b, at)
}

type pageSet map[uint64]bool

func (s pageSet) Has(id uint64) bool { return s[id] }
func (s pageSet) Add(id uint64)      { s[id] = true }

// walk runs every walk on b, and returns the names of those that have noticed corruption.
func (g *tangle) walk(t testing.TB, b []byte) (noticed []string) {
	note := func(name string, err error) {
		if err != nil {
			require.ErrorIs(t, err, pagecheck.ErrDamaged, name)
			noticed = append(noticed, name)
		}
	}
	size := int64(len(b))
	metas := pagecheck.ReadMetas(bytes.NewReader(b))
	meta := metas.Newest()
	start := func() *pagecheck.Check {
		c, err := pagecheck.New(ration(t, b), size, &metas)
		require.NoError(t, err)
		return c
	}
	open := func() pagecheck.File {
		return pagecheck.File{R: ration(t, b), Page: 1024, Pages: meta.Pages, Nested: true}
	}
	inParts := func(part func(from []byte) ([]byte, error)) error {
		for from := []byte(nil); ; {
			next, err := part(from)
			if next == nil || err != nil {
				return err
			}
			require.Positive(t, bytes.Compare(next, from), "no progress")
			from = next
		}
	}

	note("Whole", start().Whole(nil))
	note("Branches", start().Branches())
	if pagecheck.NewPacked(start(), 1, size, func(pagecheck.Part) error { return nil }) == nil {
		noticed = append(noticed, "NewPacked")
	}
	_, err := open().Measure(meta.Root, nil, 1<<30, new(pagecheck.Usage))
	note("Measure", err)
	for _, most := range []int{1, 1 << 30} {
		note("EachSound", inParts(func(from []byte) ([]byte, error) {
			return open().Each(g.root, from, most, func(_, _ []byte) {}, func(_ []byte, err error) { note("EachSound", err) })
		}))
	}

	p := pagecheck.Prover{File: open(), Map: b, Branches: pageSet{}, Leaves: pageSet{}, Intact: func([]byte) bool { return true }}
	for _, key := range g.keys {
		p.R = ration(t, b)
		_, err := p.Find(g.root, key)
		if err == nil {
			err = p.Neighbors()
		}
		note("Prover", err)
	}
	p.R = ration(t, b)
	note("Merges", p.Merges(g.root, g.keys))

	roots := []uint64{meta.Root}
	s := pagecheck.NewSurvey(bytes.NewReader(b), size, &metas, pagecheck.Seen{
		Entry:  func(uint64, int64, []byte, []byte) bool { return true },
		Bucket: func(_ uint64, _ []byte, root uint64) { roots = append(roots, root) },
		Loose:  func(_, to int64) int64 { return to },
	})
	require.NoError(t, s.Run(t.Context()))
	lost := 0
	for _, root := range roots {
		s.Reach(root, func(_, _ []byte) {
			lost++
			require.Less(t, lost, len(b)/16, "more pages are lost than the file can point to")
		})
	}
	return noticed
}

// TestPointers_Each leads each pointer of a file to each other page that is in use.
func TestPointers_Each(t *testing.T) {
	g := newTangle(t)
	require.Empty(t, g.walk(t, g.Bytes))
	require.Greater(t, len(g.Pages), 30)
	for i, p := range g.Pointers {
		for k, to := range g.Pages {
			inSample := (i+k)%32 == 0 || to == p.Above[len(p.Above)-1]
			if to == p.To || (long.Quick() && !inSample) {
				continue
			}
			want := []string{"Whole", "NewPacked"}
			if skipsPages := k > 0 && slices.Contains(g.Pointers[k-1].Above, p.To); !skipsPages { // A page is reached twice.
				want = append(want, "Measure")
			}
			// The keys of another bucket may happen to be in the right range.
			staysInTree := k > 0 && slices.Contains(g.Pointers[k-1].Above, g.root)
			if slices.Contains(p.Above, g.root) && (staysInTree || to == g.root) {
				want = append(want, "Prover")
			}
			require.Subset(t, g.walk(t, g.Redirect(i, to)), want, "page %d instead of %d", to, p.To)
		}
	}
}

// FuzzPointers redirects any number of pointers. Every walk must end, and read a bounded number of
// bytes.
func FuzzPointers(f *testing.F) {
	g := newTangle(f)
	for _, seed := range g.Seeds() {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, choices []byte) { g.walk(t, g.Tangle(choices)) })
}

// TestOverflow_IsNotAllocated gives a branch page so many overflow pages that it seems to fill the
// file. No walk may allocate a buffer for them.
func TestOverflow_IsNotAllocated(t *testing.T) {
	s := makeSmall(t)
	const pages = 4000
	s.b = append(s.b, make([]byte, pages*1024)...)
	ne.PutUint32(s.page(s.tree)[12:], pages)
	r := &counting{r: bytes.NewReader(s.b)}
	f := pagecheck.File{R: r, Page: 1024, Pages: uint64(len(s.b) / 1024)}
	p := pagecheck.Prover{File: f, Map: s.b, Branches: pageSet{}, Leaves: pageSet{}}
	_, err := p.Find(uint64(s.tree), nil)
	require.ErrorIs(t, err, pagecheck.ErrDamaged)
	require.Less(t, r.n, int64(10*1024))
}
