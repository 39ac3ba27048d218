package pagecheck

import (
	"bytes"
	"context"
	"errors"
	"io"
)

// Survey reads all pages of a corrupt file sequentially. It needs neither meta pages nor a tree,
// because it examines each page by itself. It keeps a window of the file, the longest value, and
// five bits per page in memory.
type Survey struct {
	r    io.ReaderAt
	size int64
	page int64
	see  Seen

	window     []byte // the bytes of the file from at on
	at         int64
	long       []byte // scratch buffer for what is longer than the window
	unreadable int64
	used       int64 // bytes before this offset belong to intact values, or were consumed by Loose

	chunk            int64             // bytes that are read at once
	leaves, branches bitmap            // indexed by the page's location in the file
	own              bitmap            // pages whose header ID matches their location
	reached          bitmap            // locations visited by Reach
	live             bitmap            // indexed by header ID
	moved            map[uint64]uint64 // locations of misplaced pages, by header ID
}

// Seen holds the callbacks of a Survey. They must not retain keys or values.
type Seen struct {
	// Entry is called with the keys and values of each leaf page whose elements are valid, and of
	// its inline buckets. page is the ID in the page's header, and at is the offset of the value in
	// the file. Entry reports whether the value is intact.
	Entry func(page uint64, at int64, key, value []byte) bool
	// Prefix filters large values: a value of more than 64 KiB is skipped unless it starts with
	// Prefix.
	Prefix []byte
	// Bucket is called with the name and the root page of each bucket that has pages of its own.
	Bucket func(page uint64, name []byte, root uint64)
	// Loose is called with the byte range of each page that is not a valid leaf or branch page, so
	// that the caller can search those bytes itself. It returns the file offset up to which it has
	// processed the bytes, which may be beyond the end of the page.
	Loose func(from, to int64) int64
}

const (
	surveyed  = 1 << 20  // read size for sequential access
	scattered = 16 << 10 // read size for random access
)

// NewSurvey returns a Survey of a file of size bytes. It takes the page size from a valid meta
// page, or else uses the size that fits most pages.
func NewSurvey(r io.ReaderAt, size int64, metas *Metas, see Seen) *Survey {
	s := &Survey{r: r, size: size, see: see, chunk: surveyed, moved: map[uint64]uint64{}}
	if best := metas.Newest(); best != nil {
		s.page = int64(best.PageSize)
	} else {
		s.page = s.likelyPage()
	}
	for _, b := range []*bitmap{&s.leaves, &s.branches, &s.own, &s.reached, &s.live} {
		b.grow(uint64(size/s.page) + 1)
	}
	return s
}

// Page returns the size of a page.
func (s *Survey) Page() int64 { return s.page }

// Unreadable returns the number of bytes that the disk could not read. They are treated as zeros.
func (s *Survey) Unreadable() int64 { return s.unreadable }

// likelyPage guesses the page size of a file without a valid meta page. It tries each size, and
// returns the one for which the most page headers contain the ID that their offset implies.
func (s *Survey) likelyPage() (best int64) {
	const sample = 16 << 20
	most := 0
	for size := int64(smallestPage); size <= 64<<10; size *= 2 {
		n := 0
		for at := 2 * size; at < min(s.size, sample); at += size {
			if b := s.Bytes(at, headerSize); b != nil {
				h := readHeader(b)
				validFlags := h.flags == flagLeaf || h.flags == flagBranch || h.flags == flagFree
				if validFlags && h.id == uint64(at/size) {
					n++
				}
			}
		}
		if n > most {
			most = n
			best = size
		}
	}
	if best == 0 {
		return 4 << 10
	}
	return best
}

// Bytes returns the n bytes at offset at of the file, or nil if the file is too short. They are
// valid until the next call.
func (s *Survey) Bytes(at, n int64) []byte {
	if at < 0 || n < 0 || at+n > s.size || at+n < at {
		return nil
	}
	if at >= s.at && at+n <= s.at+int64(len(s.window)) {
		return s.window[at-s.at:][:n]
	}
	if n > s.chunk/2 {
		if int64(cap(s.long)) < n {
			s.long = make([]byte, n)
		}
		s.fill(s.long[:n], at)
		return s.long[:n]
	}
	if s.window == nil {
		s.window = make([]byte, surveyed)
	}
	s.at = at
	s.window = s.window[:min(s.chunk, s.size-at)]
	s.fill(s.window, at)
	return s.window[:n]
}

// fill reads b from the file. After an error it retries in small parts, and zeroes those that
// cannot be read.
func (s *Survey) fill(b []byte, at int64) {
	n, err := s.r.ReadAt(b, at)
	if n == len(b) || err == nil || errors.Is(err, io.EOF) {
		clear(b[n:])
		return
	}
	const part = 512
	for i := 0; i < len(b); i += part {
		some := b[i:min(i+part, len(b))]
		if n, err := s.r.ReadAt(some, at+int64(i)); n < len(some) && err != nil && !errors.Is(err, io.EOF) {
			clear(some)
			s.unreadable += int64(len(some))
		}
	}
}

// Run reads the entire file, and passes what it finds to the callbacks in Seen. It fails only if
// ctx is done.
func (s *Survey) Run(ctx context.Context) error {
	for at := int64(0); at < s.size; at += s.page {
		if at%(surveyed) == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		end := min(at+s.page, s.size)
		if end <= s.used {
			continue
		}
		if at >= s.used {
			if valid := s.scanPage(at); valid {
				continue
			}
		}
		s.used = max(s.used, s.see.Loose(max(at, s.used), end))
	}
	s.chunk = scattered
	return nil
}

// scanPage reports whether a valid branch or leaf page starts at offset at. If so, it remembers the
// page for Reach, and passes the entries of a leaf to the callbacks.
func (s *Survey) scanPage(at int64) bool {
	b := s.Bytes(at, min(s.page, s.size-at))
	if len(b) < headerSize {
		return false
	}
	h := readHeader(b)
	place := uint64(at / s.page)
	h.at = at
	h.length = int64(1+h.overflow) * s.page
	if h.id < firstPage || h.id > largestFile/smallestPage || h.count == 0 || h.length > s.size-at {
		return false
	}
	switch h.flags {
	case flagBranch:
		if _, err := s.children(at, h); err != nil {
			return false
		}
		s.remember(&s.branches, h.id, place)
		return true
	case flagLeaf:
		if !s.soundLeaf(h) {
			return false
		}
		s.remember(&s.leaves, h.id, place)
		s.entries(h)
		return true
	}
	return false
}

// maxMoved is the maximum number of entries in Survey.moved.
const maxMoved = 1 << 16

func (s *Survey) remember(pages *bitmap, id, place uint64) {
	pages.add(place)
	if id == place {
		s.own.add(place)
	} else if len(s.moved) < maxMoved {
		s.moved[id] = place
	}
}

// soundLeaf reports whether the elements of a leaf page are valid: their keys and values follow one
// another without padding, and fit in the page.
func (s *Survey) soundLeaf(h header) bool {
	at := int64(headerSize + h.count*elementSize)
	table := s.Bytes(h.at, at)
	if table == nil || at > h.length {
		return false
	}
	for i := range h.count {
		e := readElement(table, i)
		if e.check(at, h.length) != nil {
			return false
		}
		at += e.key + e.value
	}
	return true
}

// entries passes the entries of a valid leaf page to the callbacks in s.see.
func (s *Survey) entries(h header) {
	at := int64(headerSize + h.count*elementSize)
	table := append([]byte(nil), s.Bytes(h.at, at)...)
	for i := range h.count {
		e := readElement(table, i)
		value := h.at + at + e.key
		at += e.key + e.value
		if e.value > readAhead && !bytes.Equal(s.Bytes(value, int64(len(s.see.Prefix))), s.see.Prefix) {
			continue
		}
		b := s.Bytes(value-e.key, e.key+e.value)
		switch {
		case b == nil:
		case e.flags == 0:
			if s.see.Entry(h.id, value, b[:e.key], b[e.key:]) {
				s.used = max(s.used, value+e.value)
			}
		case e.value >= bucketSize:
			s.inline(h.id, value+bucketSize, bytes.Clone(b[:e.key]), bytes.Clone(b[e.key:]))
		}
	}
}

// inline handles a bucket with the value b in leaf page id. It passes the bucket's root page to
// Seen.Bucket or, if the bucket is stored inline, passes its entries to Seen.Entry.
func (s *Survey) inline(id uint64, at int64, name, b []byte) {
	if root := ne.Uint64(b); root != 0 {
		s.see.Bucket(id, name, root)
		return
	}
	page := b[bucketSize:]
	if len(page) < headerSize {
		return
	}
	own := readHeader(page)
	from := int64(headerSize + own.count*elementSize)
	for i := range own.count {
		if from > int64(len(page)) {
			return
		}
		e := readElement(page, i)
		if e.flags != 0 || e.check(from, int64(len(page))) != nil {
			return
		}
		s.see.Entry(id, at+from+e.key, page[from:from+e.key], page[from+e.key:from+e.key+e.value])
		from += e.key + e.value
	}
}

// children returns the children of a branch page, each with its first key.
func (s *Survey) children(at int64, h header) (kids []kid, err error) {
	array := int64(headerSize + h.count*elementSize)
	table := s.Bytes(at, array)
	if table == nil || array > h.length {
		return nil, damaged(h.id, "%d children", h.count)
	}
	last := array
	for i := range h.count {
		from := headerSize + i*elementSize
		e := table[from:]
		pos := int64(from) + int64(ne.Uint32(e))
		length := int64(ne.Uint32(e[4:]))
		if pos != last || length == 0 || length > longestKey || pos+length > h.length {
			return nil, damaged(h.id, "invalid key for child %d", i)
		}
		kids = append(kids, kid{id: ne.Uint64(e[8:])})
		last += length
	}
	keys := s.Bytes(at+array, last-array)
	if keys == nil {
		return nil, damaged(h.id, "cannot read the keys")
	}
	keys = bytes.Clone(keys)
	for i := range kids {
		length := int64(ne.Uint32(s.Bytes(at+headerSize+int64(i*elementSize)+4, 4)))
		kids[i].lo = keys[:length]
		keys = keys[length:]
	}
	return kids, nil
}

// Reach finds the leaf pages that are reachable from root through valid branch pages, so that Live
// reports true for them. It must be called after Run. For each corrupt or missing page it calls
// lost with the range [lo, hi) of the keys below that page. A nil bound is open.
func (s *Survey) Reach(root uint64, lost func(lo, hi []byte)) {
	stack := []kid{{id: root}}
	for len(stack) > 0 {
		k := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		place := k.id
		if place >= uint64(s.size/s.page) || !s.own.has(place) {
			moved, there := s.moved[k.id]
			place = moved
			if !there {
				lost(k.lo, k.hi)
				continue
			}
		}
		if !s.reached.add(place) {
			lost(k.lo, k.hi)
			continue
		}
		if s.leaves.has(place) {
			if k.id <= uint64(s.size/s.page) {
				s.live.add(k.id)
			}
			continue
		}
		at := int64(place) * s.page
		h := readHeader(s.Bytes(at, headerSize))
		h.length = int64(1+h.overflow) * s.page
		kids, err := s.children(at, h)
		if err != nil {
			lost(k.lo, k.hi)
			continue
		}
		for i := range kids {
			kids[i].hi = k.hi
			if i+1 < len(kids) {
				kids[i].hi = kids[i+1].lo
			}
			if i == 0 {
				kids[i].lo = k.lo
			}
		}
		stack = append(stack, kids...)
	}
}

// Live reports whether Reach has found the leaf page whose header has this ID.
func (s *Survey) Live(id uint64) bool { return id <= uint64(s.size/s.page) && s.live.has(id) }
