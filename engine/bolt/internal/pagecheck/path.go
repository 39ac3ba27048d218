package pagecheck

import (
	"bytes"
	"errors"
	"sort"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Leaf is a leaf page of a tree, with the range [Lo, Hi) of keys that belong in it. A nil bound is
// open.
type Leaf struct {
	ID     uint64
	Lo, Hi []byte
}

// PageSet is a set of page numbers.
type PageSet interface {
	Has(id uint64) bool
	Add(id uint64)
}

// Prover checks the pages of a tree on demand, just before bbolt uses them. For a given key, it
// checks the pages on the path to the key's leaf, and the two neighboring leaves. It reads an
// unchecked page with ReadAt, and accesses the page through Map only after the check. A Prover is
// not safe for concurrent use, and may be reused for other files.
type Prover struct {
	File
	Map              []byte  // the pages of File in memory
	Branches, Leaves PageSet // the pages that are known to be valid

	// Intact reports whether a value matches its checksum.
	Intact func(value []byte) bool

	first []byte // the first page of the branch or leaf that is being checked
	steps [deepest]branchStep
}

// branchStep is a branch page on the path to a key, and the child that was taken.
type branchStep struct {
	page []byte
	at   Leaf // the page itself
	i    int
}

// Around checks the pages on the path from root to key, and the leaves before and after the key's
// leaf. It returns the leaf that contains the key, or would contain it. The leaf's Lo and Hi are
// slices of p.Map.
func (p *Prover) Around(root uint64, key []byte) (Leaf, error) {
	l := Leaf{ID: root}
	for level := range p.steps {
		h, b, err := p.page(l)
		if err != nil {
			return l, err
		}
		if h.flags != flagBranch {
			return l, errors.Join(p.neighbor(level, -1), p.neighbor(level, 1))
		}
		i := sort.Search(h.count-1, func(i int) bool { return bytes.Compare(branchKey(b, i+1), key) > 0 })
		p.steps[level] = branchStep{b, l, i}
		l = childOf(b, h, l, i)
	}
	return l, damaged(l.ID, "nested below %d other pages", deepest)
}

// neighbor checks the leaf before (if by is -1) or after (if by is 1) the leaf that Around has
// reached. level is the depth of that leaf in the tree.
func (p *Prover) neighbor(level, by int) error {
	for above := level - 1; above >= 0; above-- {
		step := &p.steps[above]
		h := readHeader(step.page)
		i := step.i + by
		if i >= 0 && i < h.count {
			l := childOf(step.page, h, step.at, i)
			if above == level-1 && l.ID < p.Pages && p.Leaves.Has(l.ID) { // saves a cache miss
				return nil
			}
			return p.edge(l, by)
		}
	}
	return nil
}

// edge checks the path from page l down to its first leaf (if by is 1) or its last leaf (if by is
// -1).
func (p *Prover) edge(l Leaf, by int) error {
	for range deepest {
		h, b, err := p.page(l)
		if err != nil || h.flags != flagBranch {
			return err
		}
		i := 0
		if by < 0 {
			i = h.count - 1
		}
		l = childOf(b, h, l, i)
	}
	return damaged(l.ID, "nested below %d other pages", deepest)
}

// page checks page l unless it is already known to be valid. It returns the page's header, and the
// part of p.Map that starts with the page.
func (p *Prover) page(l Leaf) (h header, b []byte, err error) {
	knownValid := l.ID < p.Pages && (p.Leaves.Has(l.ID) || p.Branches.Has(l.ID))
	if !knownValid {
		if int64(len(p.first)) != p.Page {
			p.first = make([]byte, p.Page)
		}
		if h, err = p.readStart(l.ID, p.first); err != nil {
			return h, nil, err
		}
		valid := p.Leaves
		if h.flags == flagBranch {
			valid = p.Branches
			err = p.checkBranch(h, l.Lo, l.Hi)
		} else {
			err = p.checkLeaf(h, l)
		}
		if err != nil {
			return h, nil, err
		}
		valid.Add(l.ID)
	}
	b = p.Map[int64(l.ID)*p.Page:]
	return readHeader(b), b, nil
}

// branchKey returns the key of child i of a valid branch page.
func branchKey(b []byte, i int) []byte {
	at := headerSize + i*elementSize
	from := at + int(ne.Uint32(b[at:]))
	return b[from:][:ne.Uint32(b[at+4:])]
}

// childOf returns the page ID and key range of child i of the valid branch page b. above holds the
// key range of b itself.
func childOf(b []byte, h header, above Leaf, i int) Leaf {
	l := Leaf{ID: ne.Uint64(b[headerSize+i*elementSize+8:]), Lo: above.Lo, Hi: above.Hi}
	if i > 0 {
		l.Lo = branchKey(b, i)
	}
	if i+1 < h.count {
		l.Hi = branchKey(b, i+1)
	}
	return l
}

// checkBranch checks the elements of a branch page, and that its keys ascend within the bounds.
func (f File) checkBranch(h header, lo, hi []byte) error {
	if h.count == 0 || int64(headerSize+h.count*elementSize) > h.length {
		return damaged(h.id, "invalid count of %d children in a branch page of %d bytes", h.count, h.length)
	}
	b := make([]byte, h.length)
	if _, err := readPage(f.R, b, h.at, h.id); err != nil {
		return err
	}
	var end int64
	for i := range h.count {
		at := headerSize + i*elementSize
		end = int64(at) + int64(ne.Uint32(b[at:])) + int64(ne.Uint32(b[at+4:]))
		if end > h.length {
			return damaged(h.id, "the key of child %d is outside the page", i)
		}
		if err := checkKeyRange(h.id, i, branchKey(b, i), lo, hi); err != nil {
			return err
		}
		if i > 1 && bytes.Compare(branchKey(b, i-1), branchKey(b, i)) >= 0 {
			return damaged(h.id, "the key of child %d is not greater than the previous child's key", i)
		}
	}
	return f.checkLength(h, end)
}

// checkLength checks that a page whose content ends at offset end needs all its overflow pages.
// bbolt allocates no others. When it rewrites the page, it frees as many pages as the header
// specifies, so a count that is too high would make it reuse pages that are still in use.
func (f File) checkLength(h header, end int64) error {
	if end <= h.length-f.Page {
		return damaged(h.id, "too many overflow pages for %d bytes: %d", end, h.overflow)
	}
	return nil
}

// checkLeaf checks a leaf as [Check.Whole] does: its header, its elements and the order of its
// keys. It also checks that the overflow pages belong to the leaf.
func (p *Prover) checkLeaf(h header, l Leaf) error {
	f := p.File
	array := int64(headerSize + h.count*elementSize)
	wronglyEmpty := h.count == 0 && l.Lo != nil
	if h.flags != flagLeaf || wronglyEmpty || array > h.length {
		return damaged(l.ID, "invalid leaf: flags %#x and %s in a page of %d bytes", h.flags, plural.Count(h.count, "key"), h.length)
	}
	b := p.first
	if array > f.Page {
		b = make([]byte, array)
		if _, err := readPage(f.R, b, h.at, h.id); err != nil {
			return err
		}
	}
	at := array
	var last []byte
	for i := range h.count {
		e := readElement(b, i)
		if err := e.check(at, h.length); err != nil || e.flags != 0 {
			return damaged(l.ID, "key %d: flags %#x, %v", i, e.flags, err)
		}
		var key []byte
		if at+e.key <= int64(len(b)) {
			key = b[at : at+e.key]
		} else {
			key = make([]byte, e.key)
			if _, err := readPage(f.R, key, h.at+at, h.id); err != nil {
				return err
			}
		}
		at += e.key + e.value
		if err := checkLeafOrder(l, i, last, key); err != nil {
			return err
		}
		last = key
	}
	if err := f.checkLength(h, at); err != nil {
		return err
	}
	return p.checkOverlap(h)
}

// checkOverlap checks that no other page starts among the overflow pages of a leaf whose elements
// are valid. That is the case if the start of a longer leaf was written over it. A value may contain
// bytes that look like a page header, so they count only if a value of the leaf is corrupt.
func (p *Prover) checkOverlap(h header) error {
	for id := h.id + 1; id <= h.id+h.overflow; id++ {
		var b [headerSize]byte
		if _, err := readPage(p.R, b[:], int64(id)*p.Page, h.id); err != nil {
			return err
		}
		if readHeader(b[:]).id != id {
			continue
		}
		leaf := make([]byte, h.length)
		if _, err := readPage(p.R, leaf, h.at, h.id); err != nil {
			return err
		}
		for i := range h.count {
			if e := readElement(leaf, i); !p.Intact(leaf[e.pos+e.key:][:e.value]) {
				return damaged(h.id, "its overflow pages include page %d, which has a header of its own", id)
			}
		}
		break
	}
	return nil
}

// checkLeafOrder checks key i of a leaf against the bounds of the leaf and the previous key.
func checkLeafOrder(l Leaf, i int, previous, key []byte) error {
	if i > 0 && bytes.Compare(previous, key) >= 0 {
		return damaged(l.ID, "key %d is not greater than the key before it", i)
	}
	return checkKeyRange(l.ID, i, key, l.Lo, l.Hi)
}
