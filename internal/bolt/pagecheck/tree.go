package pagecheck

import (
	"bytes"
	"fmt"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// frame is an entry in the stack of a walk. It holds the children of one page, and records how many
// of them have been checked. The page is a branch page, or a leaf page that contains buckets.
type frame struct {
	kids []kid
	next int    // index of the kid that is checked next
	page []byte // copy of a branch page; the bounds in kids point into it
}

// kid is a page that the walk has yet to check: a child of a branch page, or the root of a bucket.
type kid struct {
	id     uint64
	lo, hi []byte // its keys are at least lo and less than hi; nil = no bound
	bucket string // name of the top-level bucket
	level  int    // 0 = the tree of top-level buckets, 1 = in one of those
}

const kidBytes = 80 // memory of a kid, approximately

// walk checks the tree from its root page down, depth first. visit may be nil.
func (c *Check) walk(visit Visit) error {
	c.visit = visit
	c.used.clear()
	c.rep.Used = 0
	c.held = 0
	c.stack = c.stack[:0]
	var err error
	if c.meta.FreeList != NoFreeList {
		_, err = c.loadAndMark(c.meta.FreeList) // marks its pages as used; New has checked it
	}
	if err == nil {
		err = c.enter(kid{id: c.meta.Root})
	}
	for err == nil && len(c.stack) > 0 {
		f := &c.stack[len(c.stack)-1]
		if f.next == len(f.kids) {
			c.pop()
			continue
		}
		k := f.kids[f.next]
		f.next++
		err = c.enter(k)
	}
	return err
}

// enter checks one page, and pushes its children onto the walk's stack.
func (c *Check) enter(k kid) error {
	h, err := c.loadAndMark(k.id)
	if err != nil {
		return withBucketName(k, err)
	}
	switch h.flags {
	case flagBranch:
		err = c.branch(k, h)
	case flagLeaf:
		err = c.leafPage(k, h)
	default:
		err = damaged(h.id, "invalid flags %#x for a branch or leaf page", h.flags)
	}
	return withBucketName(k, err)
}

func withBucketName(k kid, err error) error {
	if err == nil || k.level == 0 {
		return err
	}
	return fmt.Errorf("bucket %.40q: %w", k.bucket, err)
}

// push pushes an empty frame for page id onto the walk's stack, and returns the frame. It reuses
// the memory of earlier frames.
func (c *Check) push(id uint64) (*frame, error) {
	if len(c.stack) == deepest {
		return nil, damaged(id, "nested below %d other pages", deepest)
	}
	if n := len(c.stack); n < cap(c.stack) {
		c.stack = c.stack[:n+1]
	} else {
		c.stack = append(c.stack, frame{})
	}
	f := &c.stack[len(c.stack)-1]
	f.kids = f.kids[:0]
	f.next = 0
	f.page = f.page[:0]
	return f, nil
}

// pop removes the top frame from the walk's stack. The frame's memory is kept for reuse unless it
// is large.
func (c *Check) pop() {
	f := &c.stack[len(c.stack)-1]
	c.held -= f.bytes()
	if f.bytes() > keptBytes {
		f.kids = nil
		f.page = nil
	}
	c.stack = c.stack[:len(c.stack)-1]
}

// hold adds the memory that f uses to c.held. It reports page id as corrupt if the total exceeds
// heldBytes.
func (c *Check) hold(id uint64, f *frame) error {
	c.held += f.bytes()
	if c.held > heldBytes {
		return damaged(id, "the page and its ancestors are too large: %d bytes", c.held)
	}
	return nil
}

func (f *frame) bytes() int { return len(f.page) + len(f.kids)*kidBytes }

// branch checks the branch page in c.buf, and pushes its children onto the walk's stack.
func (c *Check) branch(k kid, h header) error {
	array := int64(headerSize + h.count*elementSize)
	if h.count == 0 || array > h.length {
		return damaged(h.id, "invalid count of %d children in a branch page of %d bytes", h.count, h.length)
	}
	// The keys follow one another without padding, so the end of the last one bounds
	// the bytes to be read.
	elements, err := c.part(h, 0, array)
	if err != nil {
		return err
	}
	at := array
	for i := range h.count {
		e := elements[headerSize+i*elementSize:]
		pos := int64(headerSize+i*elementSize) + int64(ne.Uint32(e))
		length := int64(ne.Uint32(e[4:]))
		if pos != at || length == 0 || length > longestKey || at+length > h.length {
			return damaged(h.id, "the key of child %d, %d bytes at %d, should be at %d", i, length, pos, at)
		}
		at += length
	}
	if at > c.page+maxKeys*(longestKey+elementSize) {
		return damaged(h.id, "too many bytes of keys for a branch page: %d", at)
	}
	f, err := c.push(h.id)
	if err != nil {
		return err
	}
	page, err := c.part(h, 0, at)
	if err != nil {
		return err
	}
	f.page = append(f.page, page...)
	pos := array
	for i := range h.count {
		e := f.page[headerSize+i*elementSize:]
		length := int64(ne.Uint32(e[4:]))
		key := f.page[pos : pos+length]
		pos += length
		if err := checkKeyRange(h.id, i, key, k.lo, k.hi); err != nil {
			return err
		}
		if i > 0 {
			before := &f.kids[i-1]
			if bytes.Compare(before.lo, key) >= 0 {
				return damaged(h.id, "the key of child %d is not greater than the previous child's key", i)
			}
			before.hi = key
		}
		f.kids = append(f.kids, kid{ne.Uint64(e[8:]), key, k.hi, k.bucket, k.level})
	}
	if c.shallow && k.level > 0 {
		if err := c.skipLeaves(f); err != nil {
			return err
		}
	}
	return c.hold(h.id, f)
}

// skipLeaves makes the walk skip the children in f if they are leaves, and marks them as used. It
// reads only the first child's header to find out, because all children are at the same level of
// the tree.
func (c *Check) skipLeaves(f *frame) error {
	var b [headerSize]byte
	first := f.kids[0].id
	if first < firstPage || first >= c.pages {
		return damaged(first, "page ID is outside the range %d to %d", firstPage, c.pages-1)
	}
	if err := c.read(b[:], int64(first)*c.page, first); err != nil {
		return err
	}
	if readHeader(b[:]).flags != flagLeaf {
		return nil
	}
	for i := range f.kids {
		id := f.kids[i].id
		switch {
		case id < firstPage || id >= c.pages:
			return damaged(id, "page ID is outside the range %d to %d", firstPage, c.pages-1)
		case c.free.has(id):
			return damaged(id, "in use, but also in the free list")
		case !c.used.add(id):
			return damaged(id, "in use twice")
		}
	}
	c.rep.Used += uint64(len(f.kids))
	f.next = len(f.kids)
	return nil
}

// checkKeyRange returns an error if key, which is key i of page id, is outside the page's key range
// [lo, hi). Only the first key is compared with lo.
func checkKeyRange(id uint64, i int, key, lo, hi []byte) error {
	tooLow := i == 0 && lo != nil && bytes.Compare(key, lo) < 0
	tooHigh := hi != nil && bytes.Compare(key, hi) >= 0
	if tooLow || tooHigh {
		return damaged(id, "key %d belongs in another page", i)
	}
	return nil
}

// part returns the range [from, to) of the page in c.buf. It reads from the file if the range
// extends beyond what c.buf holds.
func (c *Check) part(h header, from, to int64) ([]byte, error) {
	if have := c.loadedBytes(h); to <= have {
		return c.buf[from:to], nil
	}
	b := make([]byte, to-from)
	return b, c.read(b, h.at+from, h.id)
}

// loadedBytes returns the number of bytes of the page that are in c.buf.
func (c *Check) loadedBytes(h header) int64 {
	if h.length <= int64(len(c.buf)) {
		return h.length
	}
	return c.page
}

// leafPage checks the leaf page in c.buf, and pushes the roots of any buckets in it onto the walk's
// stack.
func (c *Check) leafPage(k kid, h header) error {
	array := int64(headerSize + h.count*elementSize)
	mayBeEmpty := k.level == 0 && k.lo == nil // bbolt removes any other empty page, or makes it inline
	switch {
	case array > h.length:
		return damaged(h.id, "%s %s not fit into a page of %d bytes", plural.Count(h.count, "key"), plural.Pick(h.count, "does", "do"), h.length)
	case h.count == 0 && !mayBeEmpty:
		return damaged(h.id, "the page has no keys")
	}
	elements, err := c.part(h, 0, array)
	if err != nil {
		return err
	}
	var roots []kid
	var last []byte
	at := array
	for i := range h.count {
		e := readElement(elements, i)
		if err := e.check(at, h.length); err != nil {
			return damaged(h.id, "key %d: %v", i, err)
		}
		key, err := c.part(h, at, at+e.key)
		if err != nil {
			return err
		}
		if err := checkKeyRange(h.id, i, key, k.lo, k.hi); err != nil {
			return err
		}
		if i > 0 && bytes.Compare(last, key) >= 0 {
			return damaged(h.id, "key %d is not greater than the key before it", i)
		}
		last = key
		from, to := at+e.key, at+e.key+e.value
		at = to
		if e.flags == flagBucket {
			root, err := c.bucket(k, h, key, from, to)
			if err != nil {
				return err
			}
			if root.id != 0 {
				roots = append(roots, root)
			}
			continue
		}
		if k.level == 1 && c.visit != nil {
			var value []byte
			if to <= c.loadedBytes(h) {
				value = c.buf[from:to:to]
			}
			c.visit(k.bucket, key, value)
		}
	}
	if len(roots) == 0 {
		return nil
	}
	f, err := c.push(h.id)
	if err != nil {
		return err
	}
	f.kids = append(f.kids, roots...)
	return c.hold(h.id, f)
}

// bucket checks the bucket whose value is the range [from, to) of the page in c.buf. It returns the
// bucket's root page for the walk to visit. The root's ID is 0 if there is nothing to visit,
// because the bucket is inline or was not selected.
func (c *Check) bucket(k kid, h header, key []byte, from, to int64) (root kid, err error) {
	if to-from < bucketSize || to-from > bucketSize+c.page {
		return root, damaged(h.id, "bucket %.40q has %d bytes", key, to-from)
	}
	value, err := c.part(h, from, to)
	if err != nil {
		return root, err
	}
	root = kid{id: ne.Uint64(value), bucket: k.bucket, level: k.level + 1}
	if k.level == 0 {
		root.bucket = string(key)
	}
	switch {
	case root.id == 0:
		return root, c.inline(root, h, value[bucketSize:])
	case len(value) != bucketSize:
		return root, damaged(h.id, "bucket %.40q has %d bytes and a root at page %d", key, len(value), root.id)
	case c.only != nil && !c.only[root.bucket]:
		root.id = 0
	}
	return root, nil
}

// inline checks an inline bucket: a small bucket whose only leaf page is stored inside the bucket's
// value. Such a page must not contain further buckets.
func (c *Check) inline(k kid, h header, page []byte) error {
	wrong := func(format string, args ...any) error {
		return damaged(h.id, "inline bucket %.40q: %s", k.bucket, fmt.Sprintf(format, args...))
	}
	if len(page) < headerSize {
		return wrong("page of %d bytes is too short", len(page))
	}
	own := readHeader(page)
	at := int64(headerSize + own.count*elementSize)
	if own.id != 0 || own.flags != flagLeaf || own.overflow != 0 || at > int64(len(page)) {
		return wrong("invalid header: page %d, flags %#x, %s, %s", own.id, own.flags, plural.Count(own.count, "key"), plural.Count(own.overflow, "overflow page"))
	}
	var last []byte
	for i := range own.count {
		e := readElement(page, i)
		if err := e.check(at, int64(len(page))); err != nil {
			return wrong("key %d: %v", i, err)
		}
		key, value := page[at:at+e.key], page[at+e.key:at+e.key+e.value]
		at += e.key + e.value
		switch {
		case e.flags != 0:
			return wrong("key %d is a bucket", i)
		case i > 0 && bytes.Compare(last, key) >= 0:
			return wrong("key %d is not greater than the key before it", i)
		}
		last = key
		if k.level == 1 && c.visit != nil {
			c.visit(k.bucket, key, value)
		}
	}
	if at != int64(len(page)) {
		return wrong("%s after its last key", plural.Count(int64(len(page))-at, "byte"))
	}
	return nil
}

// element is a decoded element of a leaf page. It gives the location and length of one key and its
// value.
type element struct {
	flags      uint32
	pos        int64 // offset of the key in the page
	key, value int64 // lengths
}

// readElement decodes element i of a leaf page. The slice page must be long enough to contain it.
func readElement(page []byte, i int) element {
	at := headerSize + i*elementSize
	e := page[at : at+elementSize]
	return element{ne.Uint32(e), int64(at) + int64(ne.Uint32(e[4:])), int64(ne.Uint32(e[8:])), int64(ne.Uint32(e[12:]))}
}

// check returns an error unless e has valid flags and lengths, its key starts at offset at, and its
// key and value fit in a page of the given length.
func (e element) check(at, length int64) error {
	switch {
	case e.flags > flagBucket:
		return fmt.Errorf("invalid flags %#x", e.flags)
	case e.key == 0 || e.key > longestKey || e.value > longestValue:
		return fmt.Errorf("invalid key length %d or value length %d", e.key, e.value)
	case e.pos != at || at+e.key+e.value > length:
		return fmt.Errorf("key of %s and value of %s start at offset %d; they should be at offset %d and fit in the page of %d bytes",
			plural.Count(e.key, "byte"), plural.Count(e.value, "byte"), e.pos, at, length)
	}
	return nil
}
