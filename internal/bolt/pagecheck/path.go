package pagecheck

import (
	"bytes"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Leaf is a page of a tree, with the range [Lo, Hi) of keys that belong in it. A nil bound is
// open.
type Leaf struct {
	ID     uint64
	Lo, Hi []byte
}

// Covers reports whether key belongs in the page.
func (l *Leaf) Covers(key []byte) bool {
	return (l.Lo == nil || bytes.Compare(key, l.Lo) >= 0) && (l.Hi == nil || bytes.Compare(key, l.Hi) < 0)
}

// Node is a branch or leaf page in memory. Its methods stay inside the page, whatever it contains.
type Node struct {
	Leaf
	Count  int // of keys
	branch bool
	page   []byte
}

// Entry returns key i of a leaf and its value. It returns nil if i is n.Count.
func (n *Node) Entry(i int) (key, value []byte) {
	if i == n.Count {
		return nil, nil
	}
	from, to := n.keyAt(i)
	end := min(int64(len(n.page)), to+int64(ne.Uint32(n.page[headerSize+i*elementSize+12:])))
	return n.page[from:to:to], n.page[to:end:end]
}

// keyAt returns the offsets of key i.
func (n *Node) keyAt(i int) (from, to int64) {
	at := headerSize + i*elementSize
	fields := n.page[at : at+elementSize]
	if !n.branch {
		fields = fields[4:]
	}
	from = int64(at) + int64(ne.Uint32(fields))
	to = from + int64(ne.Uint32(fields[4:]))
	if to > int64(len(n.page)) {
		return 0, 0
	}
	return from, to
}

func (n *Node) key(i int) []byte {
	from, to := n.keyAt(i)
	return n.page[from:to]
}

// search returns the first index, starting at from, whose key compares with key as least or more.
// It returns n.Count if there is none.
func (n *Node) search(from int, key []byte, least int) int {
	for to := n.Count; from < to; {
		if i := int(uint(from+to) / 2); bytes.Compare(n.key(i), key) >= least {
			to = i
		} else {
			from = i + 1
		}
	}
	return from
}

// Follows reports whether key is below all keys of the leaf, and there is a previous leaf.
func (n *Node) Follows(key []byte) bool { return n.Lo != nil && bytes.Compare(key, n.key(0)) < 0 }

// Precedes reports whether key is above all keys of the leaf, and there is a next leaf.
func (n *Node) Precedes(key []byte) bool {
	return n.Hi != nil && bytes.Compare(key, n.key(n.Count-1)) > 0
}

// checkPlace checks that key i is in the range of the page. One key is enough to expose a page from
// another part of the tree, and more would slow down every read.
func (n *Node) checkPlace(i int) error {
	if !n.Covers(n.key(i)) {
		return damaged(n.ID, "key %d belongs in another page", i)
	}
	return nil
}

// childID returns the page ID of child i of a branch.
func (n *Node) childID(i int) uint64 { return ne.Uint64(n.page[headerSize+i*elementSize+8:]) }

// child sets l to the page ID and key range of child i of a branch. l may be n.Leaf.
func (n *Node) child(i int, l *Leaf) {
	lo, hi := n.Lo, n.Hi
	if i > 0 {
		lo = n.key(i)
	}
	if i+1 < n.Count {
		hi = n.key(i + 1)
	}
	l.ID, l.Lo, l.Hi = n.childID(i), lo, hi
}

// PageSet is a set of page numbers.
type PageSet interface {
	Has(id uint64) bool
	Add(id uint64)
}

// Prover checks the pages of a tree on demand. It checks the content of a page once, with ReadAt,
// and accesses the page through Map only after that. A wrong pointer can lead to a valid page, so
// it checks on every visit that the page fits the range of keys that its parent gives it. A Prover
// is not safe for concurrent use, and may be reused for other files.
type Prover struct {
	File
	Map              []byte  // the pages of File in memory
	Branches, Leaves PageSet // the pages that are known to be valid

	// Intact reports whether a value matches its checksum.
	Intact func(value []byte) bool

	first []byte // the first page of the branch or leaf that is being checked
	steps [deepest + 1]Place
	depth int // index of the leaf in steps
}

// Place is a page on the path to a key, and the index of the child or key that a search has chosen.
type Place struct {
	Node
	Index int
}

// Seek moves to the first key of a leaf that is not below key, or to the leaf's end.
func (s *Place) Seek(key []byte) error {
	s.Index = s.search(0, key, 0)
	if s.Count == 0 {
		return nil
	}
	return s.checkPlace(min(s.Index, s.Count-1))
}

// Find checks the pages on the path from root to key. It returns the leaf that contains the key or
// would contain it, and the index of the first key that is not below key. The leaf's Hi is nil or
// greater than key. If key falls between two leaves, Find checks both. The result is valid until the
// next call.
func (p *Prover) Find(root uint64, key []byte) (*Place, error) {
	p.steps[0].Leaf = Leaf{ID: root}
	for p.depth = range deepest {
		s := &p.steps[p.depth]
		if err := p.load(&s.Node); err != nil {
			return nil, err
		}
		if !s.branch {
			if err := s.Seek(key); err != nil {
				return s, err
			}
			return s, p.checkAbsence(key)
		}
		s.Index = s.search(1, key, 1) - 1
		if err := s.checkPlace(s.Index); err != nil {
			return nil, err
		}
		s.child(s.Index, &p.steps[p.depth+1].Leaf)
	}
	return nil, damaged(p.steps[deepest].ID, "nested below %d other pages", deepest)
}

// checkAbsence checks the adjacent leaf if key would be the first or last one of the leaf that Find
// has reached. A corrupt key in a branch page can lead a search to the wrong side of a boundary
// between two leaves. Only the leaf that has the key then shows the corruption.
func (p *Prover) checkAbsence(key []byte) error {
	switch s := &p.steps[p.depth]; {
	case s.Index == s.Count:
		return p.neighbor(1)
	case s.Index == 0 && !bytes.Equal(key, s.key(0)):
		return p.neighbor(-1)
	}
	return nil
}

// List checks the paths to all leaves in the list of buckets, and that no inline bucket has children.
func (p *Prover) List(root uint64) error {
	for from := []byte(nil); ; {
		at, err := p.Find(root, from)
		if err != nil {
			return err
		}
		for i := range at.Count {
			_, value := at.Entry(i)
			if _, err := bucketRoot(at.ID, value); err != nil {
				return err
			}
		}
		if from = at.Hi; from == nil {
			return nil
		}
	}
}

// bucketRoot returns the root page of a bucket, given the start of its value in page id. It returns
// 0 for an inline bucket, whose page must be a leaf: bbolt takes page 0 for that same page, and
// would descend into it for ever.
func bucketRoot(id uint64, value []byte) (uint64, error) {
	if len(value) >= bucketSize {
		root, page := ne.Uint64(value), value[bucketSize:]
		if root != 0 || (len(page) >= headerSize && ne.Uint16(page[8:]) == flagLeaf) {
			return root, nil
		}
	}
	return 0, damaged(id, "a bucket has neither a root page nor an inline leaf")
}

// Neighbors checks the leaves before and after the leaf that Find has returned.
func (p *Prover) Neighbors() error { return errors.Join(p.neighbor(-1), p.neighbor(1)) }

// neighbor checks the leaf before (if by is -1) or after (if by is 1) the leaf that Find has
// reached.
func (p *Prover) neighbor(by int) error {
	var n Node
	return p.adjacent(&n, by)
}

// Step moves s to the last key of the previous leaf (if by is -1) or the first key of the next one
// (if by is 1), which must exist. s must be in the leaf that Find has just reached. Step follows the
// pointers and not the keys of the branch pages, so a corrupt key cannot make it skip a leaf.
func (p *Prover) Step(s *Place, by int) error {
	if s.ID != p.steps[p.depth].ID {
		return damaged(s.ID, "the search for one of its keys ends in page %d", p.steps[p.depth].ID)
	}
	err := p.adjacent(&s.Node, by)
	s.Index = 0
	if by < 0 {
		s.Index = s.Count - 1
	}
	return err
}

// adjacent is like neighbor, and sets n to that leaf if there is one.
func (p *Prover) adjacent(n *Node, by int) error {
	for level := p.depth - 1; level >= 0; level-- {
		s := &p.steps[level]
		if i := s.Index + by; i >= 0 && i < s.Count {
			s.child(i, &n.Leaf)
			return p.edge(n, by, level+1)
		}
	}
	return nil
}

// edge checks the path from page n, which is at the given level, down to its first leaf (if by is
// 1) or its last leaf (if by is -1).
func (p *Prover) edge(n *Node, by, level int) error {
	for ; ; level++ {
		if err := p.loadAt(n, level); err != nil {
			return err
		}
		i := 0
		if by < 0 {
			i = n.Count - 1
		}
		if err := n.checkPlace(i); err != nil || !n.branch {
			return err
		}
		n.child(i, &n.Leaf)
	}
}

// Merges checks the branch pages that bbolt may merge when it commits removals, and that no two of
// their pointers lead to the same page. bbolt could otherwise make a page its own ancestor. keys
// holds a key for each leaf that has shrunk, in ascending order. It does not check other leaves.
func (p *Prover) Merges(root uint64, keys [][]byte) error {
	if _, err := p.Find(root, keys[0]); err != nil {
		return err
	}
	seen := []uint64{root}
	pages := []Leaf{{ID: root}}
	for level := range p.depth {
		var below []Leaf
		for _, l := range withinReach(pages, keys) {
			n := Node{Leaf: l}
			if err := p.loadAt(&n, level); err != nil {
				return err
			}
			seen = slices.Grow(seen, n.Count)
			for i := range n.Count {
				id := n.childID(i)
				if id >= p.Pages {
					return damaged(l.ID, "its child %d is outside the file", id)
				}
				seen = append(seen, id)
				if level+1 < p.depth {
					below = append(below, Leaf{})
					n.child(i, &below[len(below)-1])
				}
			}
		}
		slices.Sort(seen)
		for i, id := range seen[1:] {
			if id == seen[i] {
				return damaged(id, "it is in use twice in the tree of page %d", root)
			}
		}
		pages = below
	}
	return nil
}

// withinReach returns the pages of a level that removals at the given keys can affect. Each leaf that
// has shrunk causes at most one merge in each level, so it extends the reach by one page each way.
func withinReach(pages []Leaf, keys [][]byte) (reached []Leaf) {
	shrunk := make([]int, len(pages))
	for i, l := range pages {
		for ; len(keys) > 0 && (l.Hi == nil || bytes.Compare(keys[0], l.Hi) < 0); keys = keys[1:] {
			shrunk[i]++
		}
	}
	fromRight := make([]int, len(pages)+1) // the number of pages in reach, from this one on to the left
	for i := len(pages) - 1; i >= 0; i-- {
		fromRight[i] = extend(fromRight[i+1], shrunk[i])
	}
	fromLeft := 0
	for i, l := range pages {
		fromLeft = extend(fromLeft, shrunk[i])
		if fromLeft > 0 || fromRight[i] > 0 {
			reached = append(reached, l)
		}
	}
	return reached
}

// extend returns the reach at a page with the given number of shrunk leaves, from that at the
// previous page.
func extend(reach, shrunk int) int {
	if shrunk == 0 {
		return max(0, reach-1)
	}
	return max(1, reach-1) + shrunk
}

// loadAt is like load, and checks that the page's type fits its level in the tree that Find has
// searched.
func (p *Prover) loadAt(n *Node, level int) error {
	err := p.load(n)
	if err == nil && n.branch != (level < p.depth) {
		return damaged(n.ID, "the leaves of its tree differ in depth")
	}
	return err
}

// load completes n, of which only the Leaf is set. It checks the page's header, and also the rest
// unless that is known to be valid. Every read calls it for each level, so it avoids parseHeader.
func (p *Prover) load(n *Node) error {
	id := n.ID
	knownValid := id >= firstPage && id < p.Pages && (p.Leaves.Has(id) || p.Branches.Has(id))
	if !knownValid {
		if err := p.checkContent(n.Leaf); err != nil {
			return err
		}
	}
	b := p.Map[int64(id)*p.Page:]
	flags := ne.Uint16(b[8:])
	n.Count = int(ne.Uint16(b[10:]))
	n.branch = flags == flagBranch
	length := (1 + int64(ne.Uint32(b[12:]))) * p.Page
	inTree := n.branch || flags == flagLeaf
	mayBeEmpty := !n.branch && n.Lo == nil && n.Hi == nil
	fits := int64(headerSize+n.Count*elementSize) <= length && length <= int64(len(b))
	if ne.Uint64(b) != id || !inTree || !fits || (n.Count == 0 && !mayBeEmpty) {
		return damaged(id, "invalid header for a branch or leaf page: %x", b[:headerSize])
	}
	n.page = b[:length]
	return nil
}

// checkContent checks all of page l, and records that it is valid.
func (p *Prover) checkContent(l Leaf) error {
	if int64(len(p.first)) != p.Page {
		p.first = make([]byte, p.Page)
	}
	h, err := p.readStart(l.ID, p.first)
	if err != nil {
		return err
	}
	valid := p.Leaves
	if h.flags == flagBranch {
		valid = p.Branches
		err = p.checkBranch(h, l.Lo, l.Hi)
	} else {
		err = p.checkLeaf(h, l)
	}
	if err == nil {
		valid.Add(l.ID)
	}
	return err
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
	n := Node{Count: h.count, branch: true, page: b}
	var end int64
	for i := range h.count {
		at := headerSize + i*elementSize
		end = int64(at) + int64(ne.Uint32(b[at:])) + int64(ne.Uint32(b[at+4:]))
		if end > h.length {
			return damaged(h.id, "the key of child %d is outside the page", i)
		}
		if err := checkKeyRange(h.id, i, n.key(i), lo, hi); err != nil {
			return err
		}
		if i > 0 && bytes.Compare(n.key(i-1), n.key(i)) >= 0 {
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
