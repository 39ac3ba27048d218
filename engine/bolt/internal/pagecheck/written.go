package pagecheck

import "io"

// Written tracks which pages the transactions of a file have written. bbolt never overwrites a page
// that is in use, so a transaction writes only pages that were free before it, or beyond the
// previous end.
type Written struct {
	free    Pages
	written bitmap
}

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

// Follow reads the file's current free list, and marks the pages that have come into use as
// written. It must be called after each write transaction.
func (w *Written) Follow(r io.ReaderAt, size int64) error {
	now, err := readPages(r, size)
	if err != nil {
		return err
	}
	before := w.free
	if more := len(now.free.parts) - len(w.written.parts); more > 0 {
		w.written.parts = append(w.written.parts, make([][]uint64, more)...)
	}
	for i, part := range before.free.parts {
		for k, free := range part {
			if i < len(now.free.parts) && now.free.parts[i] != nil {
				free &^= now.free.parts[i][k]
			}
			if free != 0 {
				w.written.merge(i, k, free)
			}
		}
	}
	for id := before.End; id < now.End; id++ {
		if !now.free.has(id) {
			w.written.add(id)
		}
	}
	w.free = now
	return nil
}

// Now returns the used and free pages as of the latest transaction. Later transactions do not
// change the result.
func (w *Written) Now() Pages { return w.free }

// Has reports whether page id was written since NewWritten, and is still in use.
func (w *Written) Has(id uint64) bool {
	return id/partBits < uint64(len(w.written.parts)) && w.written.has(id) && !w.free.Free(id)
}
