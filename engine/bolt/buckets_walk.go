package bolt

import (
	"io"

	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
)

// A walk describes one round of reading a bucket's entries. It reads the pages without bbolt,
// because a corrupt page can make bbolt crash the process.
type walk struct {
	bytes int         // about how many bytes of pages to read
	from  io.ReaderAt // reads the file; nil means through the page cache
	// If corrupt is set, it is called with the first key of each corrupt page, and the walk continues
	// after that page. The order of the keys is then checked too.
	corrupt func(lo []byte, err error)
}

// each calls see for the entries of one round, starting at the key from. It returns the key at which
// to continue, or nil at the end. see must not retain its arguments.
func (t *tree) each(w walk, from []byte, see func(k, v []byte)) (next []byte, err error) {
	if t.root() == 0 { // the bucket is inline
		cur := t.cursor()
		for k, v := cur.seek(from); k != nil; k, v = cur.next() {
			see(k, v)
		}
		return nil, nil
	}
	f := t.tx.pages()
	if w.from != nil {
		f.R = w.from
	}
	next, err = f.Each(t.root(), from, max(1, w.bytes/int(f.Page)), see, w.corrupt)
	return next, pageError(err)
}

// measure is like each, but adds the sizes of the entries and pages to u. It does not read long
// values. bbolt's own statistics cannot replace it: they recurse without end at a wrong page number,
// need one transaction for an entire bucket, and do not tell keys from values.
func (t *tree) measure(bytes int, from []byte, u *pagecheck.Usage) (next []byte, err error) {
	if !t.there() { // the spare journal has been removed
		return nil, nil
	}
	if t.root() == 0 {
		return t.each(walk{}, from, func(k, v []byte) {
			u.Entries++
			u.KeyBytes += int64(len(k))
			u.ValueBytes += int64(len(v))
		})
	}
	f := t.tx.pages()
	f.Nested = true // the journal may be split over nested buckets
	next, err = f.Measure(t.root(), from, max(1, bytes/int(f.Page)), u)
	return next, pageError(err)
}

// pages returns a pagecheck.File for reading the pages that tx sees, without going through bbolt.
func (tx *txn) pages() pagecheck.File {
	size := tx.handle.pageSize()
	return pagecheck.File{R: tx.handle.file, Page: size, Pages: uint64(tx.size() / size)}
}
