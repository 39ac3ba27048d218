package pagecheck

import (
	"io"
	"iter"
	"math/bits"
)

// This file supports a backup that reads the pages of an open file in place.

// Pages describes the used and free pages of a file after a transaction.
type Pages struct {
	End  uint64 // number of pages in the file
	free bitmap
}

// ReadPages reads the free list of a file of size bytes. No transaction may be writing to it.
func ReadPages(r io.ReaderAt, size int64) (Pages, error) {
	metas := ReadMetas(r)
	c, err := New(r, size, &metas)
	if err != nil {
		return Pages{}, err
	}
	return Pages{c.pages, c.free}, nil
}

// Free reports whether page id is in the free list or beyond the end of the file.
func (p Pages) Free(id uint64) bool { return id >= p.End || p.free.has(id) }

// FreedSince returns the pages that are free in p but were in use in the given earlier state. They
// are in ascending order.
func (p Pages) FreedSince(before Pages) iter.Seq[uint64] { return p.free.except(before.Free) }

// Reached returns the pages that the last walk reached, in ascending order. They include overflow
// pages and the free list.
func (c *Check) Reached() iter.Seq[uint64] { return c.used.except(c.free.has) }

// except returns the members for which skip is false, in ascending order.
func (b *bitmap) except(skip func(uint64) bool) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i, part := range b.parts {
			for k, word := range part {
				for ; word != 0; word &= word - 1 {
					n := uint64(i)*partBits + uint64(k*64+bits.TrailingZeros64(word))
					if !skip(n) && !yield(n) {
						return
					}
				}
			}
		}
	}
}

// ReadUpTo enlarges the read buffer to n bytes. In later walks, Visit then receives the values of
// every page that takes at most n bytes with its overflow pages. For a larger page, it may receive
// nil instead of a value.
func (c *Check) ReadUpTo(n int) {
	if n > len(c.buf) {
		c.buf = make([]byte, n)
	}
}
