package pagecheck

import (
	"bytes"
	"errors"
	"io"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Usage counts the entries, bytes and pages of a bucket, or of a part of a bucket.
type Usage struct {
	Entries    int64
	KeyBytes   int64
	ValueBytes int64
	Pages      int64 // with their overflow pages
}

// File gives access to the pages of a bbolt file that is in use. The caller must keep a read
// transaction open during each call, so that the pages do not change.
type File struct {
	R     io.ReaderAt
	Page  int64  // bytes of a page
	Pages uint64 // number of pages in the file
	// Nested makes Measure include the content of nested buckets.
	Nested bool
}

// FreePages returns the number of pages in the free list at page id, and the number of pages that
// the list itself occupies.
func (f File) FreePages(id uint64) (free, pages int64, err error) {
	if id == NoFreeList { // the file is read-only; otherwise bbolt would have stored a list
		return 0, 0, nil
	}
	h, err := f.header(id)
	if err != nil {
		return 0, 0, err
	}
	if h.flags != flagFree {
		return 0, 0, damaged(id, "invalid flags %#x for a free list", h.flags)
	}
	n := uint64(h.count)
	if h.count == 0xffff {
		var b [8]byte
		if _, err := readPage(f.R, b[:], h.at+headerSize, id); err != nil {
			return 0, 0, err
		}
		n = ne.Uint64(b[:])
	}
	if n > f.Pages {
		return 0, 0, damaged(id, "%d free pages in a file of %d pages", n, f.Pages)
	}
	return int64(n), int64(1 + h.overflow), nil
}

// Measure adds the entries, bytes and pages of a bucket to u. root is the bucket's root page.
// Measure starts at the key from, or at the first key if from is nil. The argument most is the
// approximate number of pages after which it stops. It returns the key at which to continue, or nil
// at the end of the bucket. A sequence of such calls counts each entry and each page once, provided
// that the tree does not change. Measure does not read the overflow pages of large values.
func (f File) Measure(root uint64, from []byte, most int, u *Usage) (next []byte, err error) {
	m := measurement{File: f, from: from, left: most, u: u, seen: map[uint64]bool{}}
	next, err = m.visit(root, nil, nil, 0)
	return bytes.Clone(next), err
}

// Each calls see, in key order, for the entries that Measure would count. see must not retain key
// or value.
//
// If bad is not nil, Each also checks the order of the keys, and continues after a corrupt page
// below the root. For each such page, it calls bad with the lower bound of the page's key range and
// with the error.
func (f File) Each(root uint64, from []byte, most int, see func(key, value []byte), bad func(lo []byte, err error)) (next []byte, err error) {
	m := measurement{File: f, from: from, left: most, u: new(Usage), seen: map[uint64]bool{}, see: see, bad: bad}
	next, err = m.visit(root, nil, nil, 0)
	return bytes.Clone(next), err
}

// header reads the header of a page.
func (f File) header(id uint64) (header, error) { return f.readStart(id, make([]byte, headerSize)) }

// readStart is like header, but reads as much of the page as fits in b.
func (f File) readStart(id uint64, b []byte) (header, error) {
	if err := f.checkID(id); err != nil {
		return header{}, err
	}
	if _, err := readPage(f.R, b, int64(id)*f.Page, id); err != nil {
		return header{}, err
	}
	return f.parseHeader(id, b)
}

func (f File) checkID(id uint64) error {
	if id < firstPage || id >= f.Pages {
		return damaged(id, "page ID is outside the range %d to %d", firstPage, f.Pages-1)
	}
	return nil
}

// parseHeader returns the header at the start of b, which was read from page id.
func (f File) parseHeader(id uint64, b []byte) (header, error) {
	h := readHeader(b)
	h.at = int64(id) * f.Page
	h.length = int64(1+h.overflow) * f.Page
	switch {
	case h.id != id:
		return h, damaged(id, "the header belongs to page %d", h.id)
	case h.overflow >= f.Pages-id:
		return h, damaged(id, "its %s %s past the end at page %d", plural.Count(h.overflow, "overflow page"), plural.Pick(h.overflow, "extends", "extend"), f.Pages)
	case h.flags == flagBranch && h.length > 2*f.Page+maxKeys*(longestKey+elementSize):
		return h, damaged(id, "too many overflow pages for a branch page: %d", h.overflow)
	}
	return h, nil
}

// measurement is the state of one call to Measure or Each. A call visits no page twice,
// and returns a key that is greater than the one it started at. So every sequence of calls ends.
type measurement struct {
	File
	from []byte
	left int // number of pages that may still be read
	u    *Usage
	seen map[uint64]bool // the pages that were visited, also in nested buckets

	// start holds what could be read of the first Page bytes of the page that was visited last. A
	// branch cannot use it, because visiting a child overwrites it.
	start []byte
	leaf  []byte // scratch buffer for elements that extend beyond start

	see     func(key, value []byte) // nil if values are not read
	entries []byte                  // scratch buffer for keys and values that extend beyond start
	bad     func(lo []byte, err error)
}

// visit counts the page id and its subtree, whose keys are in [lo, hi). A nil bound is open. next
// is the key of the first page that was skipped because enough pages had been read.
func (m *measurement) visit(id uint64, lo, hi []byte, depth int) (next []byte, err error) {
	if m.seen[id] {
		return nil, damaged(id, "in use twice")
	}
	m.seen[id] = true
	h, err := m.load(id)
	if err != nil {
		return nil, err
	}
	if depth == deepest {
		return nil, damaged(id, "nested below %d other pages", deepest)
	}
	starts := bytes.Compare(lo, m.from) >= 0 // otherwise an earlier call has counted the page
	if starts {
		m.left--
		m.u.Pages += int64(1 + h.overflow)
	}
	array := int64(headerSize + h.count*elementSize)
	if array > h.length {
		return nil, damaged(id, "%d elements do not fit into a page of %d bytes", h.count, h.length)
	}
	switch h.flags {
	case flagLeaf:
		return nil, m.countLeaf(h, Leaf{id, lo, hi}, array, starts, depth)
	case flagBranch:
		return m.countBranch(h, array, lo, hi, depth)
	}
	return nil, damaged(id, "invalid flags %#x for a branch or leaf page", h.flags)
}

// load reads a page without its overflow pages into m.start, and returns its header. If only a part
// of the page is readable, the error is left to the read that needs the rest.
func (m *measurement) load(id uint64) (header, error) {
	if err := m.checkID(id); err != nil {
		return header{}, err
	}
	if m.start == nil {
		m.start = make([]byte, m.Page)
	}
	n, err := readPage(m.R, m.start[:m.Page], int64(id)*m.Page, id)
	m.start = m.start[:n]
	if n < headerSize {
		return header{}, err
	}
	return m.parseHeader(id, m.start)
}

// part returns the range [from, to) of the leaf page h, which was loaded last. If that range is not
// in m.start, part reads it into *scratch, which it enlarges if necessary.
func (m *measurement) part(h header, from, to int64, scratch *[]byte) ([]byte, error) {
	if to <= int64(len(m.start)) {
		return m.start[from:to], nil
	}
	if int64(cap(*scratch)) < to-from {
		*scratch = make([]byte, to-from)
	}
	b := (*scratch)[:to-from]
	_, err := readPage(m.R, b, h.at+from, h.id)
	return b, err
}

// countLeaf counts the entries of a leaf page. Unless all is set, it skips the keys below m.from.
// array is the offset in the page at which the elements end.
func (m *measurement) countLeaf(h header, l Leaf, array int64, all bool, depth int) error {
	b, err := m.part(h, 0, array, &m.leaf)
	if err != nil {
		return err
	}
	at := array
	for i := range h.count {
		e := readElement(b, i)
		if err := e.check(at, h.length); err != nil {
			return damaged(h.id, "key %d: %v", i, err)
		}
		at += e.key + e.value
		if !all {
			key, err := m.part(h, e.pos, e.pos+e.key, &m.entries)
			if err != nil {
				return err
			}
			if bytes.Compare(key, m.from) < 0 {
				continue
			}
			all = true // keys ascend
		}
		if e.flags == flagBucket && m.Nested {
			if err := m.countBucket(h, e, depth); err != nil {
				return err
			}
			continue
		}
		m.u.Entries++
		m.u.KeyBytes += e.key
		m.u.ValueBytes += e.value
	}
	if m.see == nil {
		return nil
	}
	return m.seeLeaf(h, l, b, array, at)
}

// countBucket counts the entries and pages of the nested bucket that element e refers to. The
// element itself is not counted.
func (m *measurement) countBucket(h header, e element, depth int) error {
	value := e.pos + e.key
	b, err := m.part(h, value, value+min(e.value, bucketSize+headerSize), &m.entries)
	if err != nil {
		return err
	}
	root, err := bucketRoot(h.id, b)
	if root == 0 { // it is inline or corrupt
		return err
	}
	inside := measurement{File: m.File, left: int(m.Pages), u: m.u, seen: m.seen} // with buffers of its own
	_, err = inside.visit(root, nil, nil, depth+1)
	return err
}

// seeLeaf calls m.see with the entries of a leaf page. b holds the page's elements, which the
// caller has checked. The keys and values occupy the range [from, to) of the page. If m.bad is set,
// seeLeaf also reports keys that are out of order.
func (m *measurement) seeLeaf(h header, l Leaf, b []byte, from, to int64) error {
	all, err := m.part(h, from, to, &m.entries)
	if err != nil {
		return err
	}
	var previous []byte
	var disorder error
	for i := range h.count {
		e := readElement(b, i)
		key, value := all[e.pos-from:][:e.key], all[e.pos-from+e.key:][:e.value]
		if bytes.Compare(key, m.from) >= 0 {
			m.see(key, value)
		}
		if m.bad != nil && disorder == nil {
			disorder = checkLeafOrder(l, i, previous, key)
			previous = key
		}
	}
	if disorder != nil {
		m.bad(l.Lo, disorder)
	}
	return nil
}

// countBranch counts the subtrees below a branch page, except for subtrees whose keys are all below
// m.from. next has the same meaning as for visit.
func (m *measurement) countBranch(h header, array int64, lo, hi []byte, depth int) (next []byte, err error) {
	if h.count == 0 {
		return nil, damaged(h.id, "a branch page without children")
	}
	elements := make([]byte, array)
	if _, err := readPage(m.R, elements, h.at, h.id); err != nil {
		return nil, err
	}
	last := headerSize + (h.count-1)*elementSize // keys are contiguous, so the last element's key marks their end
	end := int64(last) + int64(ne.Uint32(elements[last:])) + int64(ne.Uint32(elements[last+4:]))
	if end < array || end > h.length {
		return nil, damaged(h.id, "the keys end at invalid offset %d in a page of %d bytes", end, h.length)
	}
	keys := make([]byte, end-array)
	if _, err := readPage(m.R, keys, h.at+array, h.id); err != nil {
		return nil, err
	}
	key := func(i int) ([]byte, error) {
		at := headerSize + i*elementSize
		from := int64(at) + int64(ne.Uint32(elements[at:])) - array
		to := from + int64(ne.Uint32(elements[at+4:]))
		if from < 0 || to > int64(len(keys)) {
			return nil, damaged(h.id, "the key of child %d is outside the page", i)
		}
		return keys[from:to], nil
	}
	for i := range h.count {
		childLo, childHi := lo, hi
		if i > 0 {
			if childLo, err = key(i); err != nil {
				return nil, err
			}
		}
		if i+1 < h.count {
			if childHi, err = key(i + 1); err != nil {
				return nil, err
			}
			if bytes.Compare(childHi, childLo) <= 0 {
				return nil, damaged(h.id, "child %d is not after the one before it", i+1)
			}
		}
		switch {
		case childHi != nil && bytes.Compare(childHi, m.from) <= 0:
			continue
		case m.left <= 0 && i > 0 && bytes.Compare(childLo, m.from) > 0: // never stop at the first child: it starts where this page does, which is already counted
			return childLo, nil
		}
		child := ne.Uint64(elements[headerSize+i*elementSize+8:])
		next, err = m.visit(child, childLo, childHi, depth+1)
		if m.bad != nil && errors.Is(err, ErrDamaged) {
			m.bad(childLo, err)
			continue
		}
		if next != nil || err != nil {
			return next, err
		}
	}
	return nil, nil
}
