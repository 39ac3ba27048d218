package pagecheck

import (
	"io"

	"github.com/liap-tui/savepoint/internal/text/plural"
)

// Single locates the value in leaf page id, which must contain the given key and no other. size and
// page are the sizes of the file and of a page, in bytes. Single returns the offset of the value in
// the file, and its length. It uses plain reads and checks only the structure of this page, not the
// value.
func Single(r io.ReaderAt, size, page int64, id uint64, key string) (at, length int64, err error) {
	pages := uint64(size / page)
	if id < firstPage || id >= pages {
		return 0, 0, damaged(id, "page ID is outside the range %d to %d", firstPage, pages-1)
	}
	b := make([]byte, SingleAt(key))
	at = int64(id) * page
	if _, err := readPage(r, b, at, id); err != nil {
		return 0, 0, err
	}
	h := readHeader(b)
	e := readElement(b, 0)
	end := int64(1+h.overflow) * page
	switch {
	case h.id != id:
		return 0, 0, damaged(id, "the header belongs to page %d", h.id)
	case h.flags != flagLeaf || h.count != 1:
		return 0, 0, damaged(id, "expected a leaf with one key, found flags %#x and %s", h.flags, plural.Count(h.count, "key"))
	case h.overflow >= pages-id:
		return 0, 0, damaged(id, "its %s %s past the end at page %d", plural.Count(h.overflow, "overflow page"), plural.Pick(h.overflow, "extends", "extend"), pages)
	case e.flags != 0:
		return 0, 0, damaged(id, "key 0: flags %#x", e.flags)
	}
	if err := e.check(headerSize+elementSize, end); err != nil {
		return 0, 0, damaged(id, "key 0: %v", err)
	}
	if have := b[headerSize+elementSize:]; e.key != int64(len(key)) || string(have) != key {
		return 0, 0, damaged(id, "key 0, %d bytes that start with %q, is not %q", e.key, have, key)
	}
	return at + int64(len(b)), e.value, nil
}

// Buckets returns the root pages of the buckets in the leaf page id, in order of their names. Like
// Single, it uses plain reads. It returns nil if the page's first key is not a bucket, and an error
// if only some keys are buckets, or if a bucket is inline.
func Buckets(r io.ReaderAt, size, page int64, id uint64) (roots []uint64, err error) {
	f := File{R: r, Page: page, Pages: uint64(size / page)}
	h, err := f.header(id)
	if err != nil {
		return nil, err
	}
	array := int64(headerSize + h.count*elementSize)
	if h.flags != flagLeaf || h.count == 0 || array > page {
		return nil, damaged(id, "expected a leaf, found flags %#x and %s", h.flags, plural.Count(h.count, "key"))
	}
	b := make([]byte, page)
	if _, err := readPage(r, b, h.at, id); err != nil {
		return nil, err
	}
	for i := range h.count {
		e := readElement(b, i)
		hasOwnPages := e.flags == flagBucket && e.value == bucketSize
		inPage := e.pos >= array && e.key >= 0 && e.pos+e.key+e.value <= page
		switch {
		case i == 0 && e.flags == 0:
			return nil, nil
		case !hasOwnPages || !inPage:
			return nil, damaged(id, "key %d is not a bucket with pages of its own", i)
		default:
			roots = append(roots, ne.Uint64(b[e.pos+e.key:]))
		}
	}
	return roots, nil
}

// SingleAt returns the offset of the value within a leaf page that contains only the given key.
func SingleAt(key string) int64 { return headerSize + elementSize + int64(len(key)) }
