// Package pagecheck checks the page structure of a bbolt file with plain reads, before bbolt maps
// it. bbolt trusts its pages, and corrupt ones can make it panic, loop forever, fault, or allocate
// huge amounts of memory.
//
// A walk reads each page at most once, validates every length against the available bytes before
// using it, and does not recurse. It keeps two bits per page in memory, plus the branch pages above
// the current page. Only the structure is checked: a changed byte in a value can only be detected
// by the value's checksum.
package pagecheck

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// ErrDamaged is matched by every error about corrupt pages. Other errors come from reading the
// file.
var ErrDamaged = errors.New("the page structure is corrupt")

// Damage is an error about one page. It matches ErrDamaged.
type Damage struct {
	Page uint64
	What string
}

func (d *Damage) Error() string { return fmt.Sprintf("page %d: %s", d.Page, d.What) }

// Is reports whether target is ErrDamaged.
func (d *Damage) Is(target error) bool { return target == ErrDamaged }

func damaged(page uint64, format string, args ...any) error {
	return &Damage{page, fmt.Sprintf(format, args...)}
}

// A page has a header (ID 8, flags 2, count 2, overflow 4 bytes), then elements, then keys and
// values. A branch element has the distance from the element to its key (4 bytes), the key length
// (4) and the child (8). A leaf element has flags (4), distance (4), key length (4) and value
// length (4). Numbers are in the host's byte order. There is no padding between the elements, keys
// and values.
const (
	headerSize  = 16
	elementSize = 16
	flagBranch  = 0x01
	flagLeaf    = 0x02
	flagFree    = 0x10
	flagBucket  = 0x01 // of a leaf's element
	bucketSize  = 16   // root page 8, sequence 8; an inline page follows if root is 0
	firstPage   = 2    // first page after the meta pages
)

// Limits of bbolt.
const (
	longestKey   = 32768
	longestValue = 1<<31 - 2
	largestFile  = 1 << 48
)

// Limits of this package.
const (
	readAhead = 64 << 10  // bytes of a page and its overflow that are read at once
	deepest   = 128       // levels of pages and buckets
	heldBytes = 64 << 20  // memory for the pages above the current one
	keptBytes = 256 << 10 // memory that an unused frame keeps
	maxKeys   = 4         // number of keys that bbolt puts in one page however long they are
)

var ne = binary.NativeEndian

// Visit is called with the keys and values of the top-level buckets that a walk reads, bucket by
// bucket in key order. It must not retain key or value. value is nil if it was too long to be read.
type Visit func(bucket string, key, value []byte)

// Check checks the pages of a file that are reachable from one meta page. The file must not be
// written during the check. A Check is not safe for concurrent use.
type Check struct {
	r     io.ReaderAt
	meta  *Meta
	page  int64  // bytes of a page
	pages uint64 // number of pages of the file
	free  bitmap
	used  bitmap
	rep   Report

	visit   Visit
	only    map[string]bool // names of the buckets to be checked; nil = all
	shallow bool            // leaf pages are skipped; see Branches
	stack   []frame
	held    int // bytes of all frames
	buf     []byte
}

// Report holds the statistics of a check.
type Report struct {
	Whole bool   // every page in use was reached
	Pages uint64 // pages of the file, the meta pages included
	Free  uint64 // pages in the free list
	Used  uint64 // pages reached in the last walk, overflow pages included
	Bytes int64  // read from the file
}

// New starts the check of a file of size bytes. It checks the latest meta page and the free list.
// The page IDs in the free list must be in range and ascending, and must not include the pages that
// store the list. If the file has no free list, [Check.Whole] finds the free pages.
func New(r io.ReaderAt, size int64, metas *Metas) (*Check, error) {
	meta, err := metas.pick()
	if err != nil {
		return nil, err
	}
	c := &Check{r: r, meta: meta, page: int64(meta.PageSize), pages: meta.Pages}
	switch {
	case size > largestFile:
		return nil, fmt.Errorf("%w: a file of %d bytes exceeds bbolt's maximum size", ErrDamaged, size)
	case c.pages < firstPage+2 || c.pages > uint64(size/c.page):
		return nil, fmt.Errorf("%w: %s of %d bytes %s not fit into a file of %d", ErrDamaged, plural.Count(c.pages, "page"), c.page, plural.Pick(c.pages, "does", "do"), size)
	}
	c.rep.Pages = c.pages
	c.buf = make([]byte, max(c.page, readAhead))
	c.used.grow(c.pages)
	c.free.grow(c.pages)
	if meta.FreeList != NoFreeList {
		if err := c.freeList(); err != nil {
			return nil, fmt.Errorf("free list: %w", err)
		}
	}
	return c, nil
}

// Report returns the statistics so far.
func (c *Check) Report() Report { return c.rep }

// Top checks only the tree that lists the top-level buckets, and the buckets with the given names.
// visit may be nil.
func (c *Check) Top(visit Visit, buckets ...string) error {
	c.only = map[string]bool{}
	for _, name := range buckets {
		c.only[name] = true
	}
	return c.walk(visit)
}

// Branches is a quick check that skips most leaf pages. It checks the tree of top-level buckets and
// the branch pages below it, and that none of them leads to a free page or to one that was reached
// before. If the first child of a branch page is a leaf, it takes all children for leaves, and reads
// only the header of that one. So it does not replace a [Prover].
func (c *Check) Branches() error {
	c.only = nil
	c.shallow = true
	defer func() { c.shallow = false }()
	return c.walk(nil)
}

// Whole checks all pages, each of which must be in use or free. If the file has no free list, every
// unreachable page counts as free. visit may be nil.
func (c *Check) Whole(visit Visit) error {
	c.only = nil
	if err := c.walk(visit); err != nil {
		return err
	}
	if c.rep.Used+c.rep.Free+firstPage != c.pages {
		for id := uint64(firstPage); id < c.pages; id++ {
			switch {
			case c.used.has(id) || c.free.has(id):
			case c.meta.FreeList == NoFreeList:
				c.free.add(id)
				c.rep.Free++
			default:
				return damaged(id, "neither in use nor free, like %s", plural.Count(c.pages-firstPage-c.rep.Used-c.rep.Free-1, "other page"))
			}
		}
	}
	c.rep.Whole = true
	return nil
}

// header is the header of a page.
type header struct {
	id       uint64
	flags    uint16
	count    int
	overflow uint64
	at       int64 // offset of the page in the file
	length   int64 // bytes of the page and its overflow pages
}

func readHeader(b []byte) header {
	return header{id: ne.Uint64(b), flags: ne.Uint16(b[8:]), count: int(ne.Uint16(b[10:])), overflow: uint64(ne.Uint32(b[12:]))}
}

// loadAndMark reads page id into c.buf, with its overflow pages if they fit, checks the
// header, and marks the pages as used.
func (c *Check) loadAndMark(id uint64) (h header, err error) {
	if id < firstPage || id >= c.pages {
		return h, damaged(id, "page ID is outside the range %d to %d", firstPage, c.pages-1)
	}
	b := c.buf[:c.page]
	if err := c.read(b, int64(id)*c.page, id); err != nil {
		return h, err
	}
	h = readHeader(b)
	h.at = int64(id) * c.page
	h.length = int64(1+h.overflow) * c.page
	switch {
	case h.id != id:
		return h, damaged(id, "the header belongs to page %d", h.id)
	case h.overflow >= c.pages-id:
		return h, damaged(id, "its %s %s past the end at page %d", plural.Count(h.overflow, "overflow page"), plural.Pick(h.overflow, "extends", "extend"), c.pages)
	case int64(h.overflow)*c.page > maxKeys*(longestKey+longestValue+elementSize):
		return h, damaged(id, "too many overflow pages: %d", h.overflow)
	}
	for i := id; i <= id+h.overflow; i++ {
		if c.free.has(i) {
			return h, damaged(i, "in use by page %d, but also in the free list", id)
		}
		if !c.used.add(i) {
			return h, damaged(i, "in use twice, once by page %d", id)
		}
	}
	c.rep.Used += 1 + h.overflow
	if h.overflow > 0 && h.length <= int64(len(c.buf)) {
		return h, c.read(c.buf[c.page:h.length], h.at+c.page, id)
	}
	return h, nil
}

func (c *Check) read(b []byte, at int64, id uint64) error {
	n, err := readPage(c.r, b, at, id)
	c.rep.Bytes += int64(n)
	return err
}

// readPage fills b from file offset at. id is the page that contains those bytes, and is used in
// errors. If the file is too short, the error matches ErrDamaged.
func readPage(r io.ReaderAt, b []byte, at int64, id uint64) (n int, err error) {
	n, err = r.ReadAt(b, at)
	switch {
	case n == len(b):
		return n, nil
	case err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return n, damaged(id, "the file ends %d bytes into the page", n)
	}
	return n, fmt.Errorf("read page %d: %w", id, err)
}

// freeList reads and checks the free list. It consists of the number of free pages (in the page
// header or, from 65,535 on, in the first 8 bytes after it), followed by ascending IDs.
func (c *Check) freeList() error {
	h, err := c.loadAndMark(c.meta.FreeList)
	if err != nil {
		return err
	}
	if h.flags != flagFree {
		return damaged(h.id, "invalid flags %#x for a free list", h.flags)
	}
	n := uint64(h.count)
	at := int64(headerSize)
	if h.count == 0xffff {
		n = ne.Uint64(c.buf[headerSize:])
		at = headerSize + 8
	}
	if n > uint64(h.length-at)/8 {
		return damaged(h.id, "%d free pages do not fit into %d bytes", n, h.length)
	}
	last := uint64(firstPage - 1)
	for n > 0 {
		b := c.buf[:min(n*8, readAhead)]
		if err := c.read(b, h.at+at, h.id); err != nil {
			return err
		}
		for ; len(b) > 0; b = b[8:] {
			id := ne.Uint64(b)
			switch {
			case id <= last || id >= c.pages:
				return damaged(h.id, "free page %d, listed after %d, is out of order or beyond the file's %d pages", id, last, c.pages)
			case c.used.has(id):
				return damaged(h.id, "page %d of the list itself is listed as free", id)
			}
			c.free.add(id)
			last = id
			c.rep.Free++
			n--
			at += 8
		}
	}
	return nil
}
