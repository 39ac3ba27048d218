package pagecheck

import "io"

// Written follows the free list of a file, from one transaction to the next.
type Written struct{ free Pages }

// Pages describes the used and free pages of a file after a transaction.
type Pages struct {
	End  uint64 // number of pages in the file
	free bitmap
}

// Free reports whether page id is in the free list or beyond the end of the file.
func (p Pages) Free(id uint64) bool { return id >= p.End || p.free.has(id) }

// NewWritten starts tracking a file of size bytes. No transaction may be writing to it.
func NewWritten(r io.ReaderAt, size int64) (*Written, error) {
	now, err := readPages(r, size)
	return &Written{free: now}, err
}

func readPages(r io.ReaderAt, size int64) (Pages, error) {
	metas := ReadMetas(r)
	c, err := New(r, size, &metas)
	if err != nil {
		return Pages{}, err
	}
	return Pages{c.pages, c.free}, nil
}

// Follow reads the file's current free list. It must be called after each write transaction.
func (w *Written) Follow(r io.ReaderAt, size int64) error {
	now, err := readPages(r, size)
	if err != nil {
		return err
	}
	w.free = now
	return nil
}

// Now returns the used and free pages as of the latest transaction. Later transactions do not
// change the result.
func (w *Written) Now() Pages { return w.free }
