package pagecheck

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
)

// Meta is one of the two meta pages, as it was read.
type Meta struct {
	Magic    bool // the page has bbolt's magic number
	Sound    bool // magic number, checksum and page size are valid; the version is not checked
	Version  uint32
	PageSize uint32
	Root     uint64 // page of the tree of top-level buckets
	FreeList uint64 // page of the free list, or NoFreeList
	Pages    uint64 // number of pages of the file
	Tx       uint64 // ID of the transaction that wrote it

	At  int64         // offset in the file
	Raw [MetaEnd]byte // the page's header and the meta
	Err error         // why the page could not be read, unless the file is too short
}

// The layout of a meta page, and the values of its fields.
const (
	metaStart    = headerSize
	metaChecksum = metaStart + 56
	// MetaEnd is the number of bytes that are used at the start of a meta page.
	MetaEnd = metaChecksum + 8
	// Version is the only version of bbolt's file format that this package supports.
	Version = 2
	// NoFreeList is the value of Meta.FreeList if the file does not store a free list.
	NoFreeList = ^uint64(0)

	magic        = 0xED0CDAED
	smallestPage = 1 << 10
	largestPage  = 1 << 24
)

func readMeta(r io.ReaderAt, at int64) Meta {
	m := Meta{At: at}
	if _, err := r.ReadAt(m.Raw[:], at); errors.Is(err, io.EOF) {
		return Meta{At: at}
	} else if err != nil {
		return Meta{At: at, Err: err}
	}
	b := m.Raw[metaStart:]
	m.Magic = ne.Uint32(b) == magic
	m.Version = ne.Uint32(b[4:])
	m.PageSize = ne.Uint32(b[8:])
	m.Root = ne.Uint64(b[16:])
	m.FreeList = ne.Uint64(b[32:])
	m.Pages = ne.Uint64(b[40:])
	m.Tx = ne.Uint64(b[48:])
	sum := fnv.New64a()
	sum.Write(m.Raw[metaStart:metaChecksum])
	checksumMatches := sum.Sum64() == ne.Uint64(m.Raw[metaChecksum:])
	powerOfTwo := m.PageSize&(m.PageSize-1) == 0
	validPageSize := powerOfTwo && m.PageSize >= smallestPage && m.PageSize <= largestPage
	m.Sound = m.Magic && checksumMatches && validPageSize
	return m
}

// With returns an encoded copy of m in which the page number (0 or 1) and the transaction ID are
// replaced by page and tx. The copy refers to the same tree as m.
func (m *Meta) With(page, tx uint64) []byte {
	other := *m
	other.Tx = tx
	return other.stored(page)
}

// stored encodes m as meta page number page (0 or 1), with a new checksum.
func (m *Meta) stored(page uint64) []byte {
	b := m.Raw
	ne.PutUint64(b[:], page)
	ne.PutUint64(b[metaStart+16:], m.Root)
	ne.PutUint64(b[metaStart+32:], m.FreeList)
	ne.PutUint64(b[metaStart+40:], m.Pages)
	ne.PutUint64(b[metaStart+48:], m.Tx)
	sum := fnv.New64a()
	sum.Write(b[metaStart:metaChecksum])
	ne.PutUint64(b[metaChecksum:], sum.Sum64())
	return b[:]
}

// Metas holds the two meta pages of a file.
type Metas [2]Meta

// ReadMetas reads both meta pages. If the first one is corrupt, the page size is unknown, so
// ReadMetas looks for the second one at each possible page size, as bbolt does. An unreadable page
// counts as corrupt.
func ReadMetas(r io.ReaderAt) (m Metas) {
	m[0] = readMeta(r, 0)
	if m[0].Sound {
		m[1] = readMeta(r, int64(m[0].PageSize))
		return m
	}
	var failed error
	for size := int64(smallestPage); size <= largestPage; size *= 2 {
		m[1] = readMeta(r, size)
		if m[1].Sound {
			return m
		}
		failed = cmp.Or(failed, m[1].Err)
	}
	m[1] = Meta{Err: failed}
	return m
}

// Newest returns the meta page that bbolt uses, or nil if both are corrupt.
func (m *Metas) Newest() *Meta {
	var best *Meta
	for i := range m {
		if !m[i].Sound {
			continue
		}
		if best == nil || m[i].Tx > best.Tx {
			best = &m[i]
		}
	}
	return best
}

// pick returns the latest valid meta page. It returns an error if there is none, if its format
// version is unsupported, or if the page sizes are inconsistent, so that bbolt might use the other
// meta page.
func (m *Metas) pick() (*Meta, error) {
	best := m.Newest()
	switch {
	case best == nil:
		return nil, fmt.Errorf("%w: both meta pages are corrupt", ErrDamaged)
	case best.Version != Version:
		return nil, fmt.Errorf("%w: the file has unsupported bbolt format %d", ErrDamaged, best.Version)
	case m[0].Sound && m[1].Sound && m[0].PageSize != m[1].PageSize:
		return nil, fmt.Errorf("%w: the two meta pages disagree: they specify page sizes of %d and %d bytes", ErrDamaged, m[0].PageSize, m[1].PageSize)
	case best.At != 0 && best.At != int64(best.PageSize):
		return nil, fmt.Errorf("%w: the second meta page must start one page into the file, but it is at offset %d and has a page size of %d bytes", ErrDamaged, best.At, best.PageSize)
	}
	return best, nil
}

// Damaged reports whether at least one meta page is corrupt.
func (m *Metas) Damaged() bool { return !m[0].Sound || !m[1].Sound }
