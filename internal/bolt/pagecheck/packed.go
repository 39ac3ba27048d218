package pagecheck

// packing is the state of one call to NewPacked. It copies the pages that lie beyond a limit into
// free pages before that limit, and also copies the branch pages that point to them. It writes only
// to pages that are free according to the latest meta page, so the file's current state stays
// intact.
type packing struct {
	c     *Check
	taken bitmap // pages that the packed file uses
	seen  bitmap // pages that move has reached
	next  uint64 // page at which the search for free pages starts
	stay  uint64 // pages below this ID stay in place, unless a descendant has moved
	end   uint64 // ID after the last page in use
	used  uint64 // how many pages are taken
	least int64  // minimum number of bytes by which the file must shrink
	left  int64  // how many bytes may still be copied
	write func(Part) error
	bufs  [][]byte // one for each level
	depth int
}

// NewPacked compacts the file of c by copying the pages near its end into free pages near its
// start. It calls write for each copied page. The result describes the remaining writes, and its
// Tree field is nil. c must come straight from New, and the file must not have changed since.
//
// least is the minimum number of bytes to save, and most is the maximum number of bytes to copy.
// NewPacked returns nil if it cannot meet both limits, if a page is corrupt, or if write fails.
// Anything already written is then unreachable, and so harmless.
func NewPacked(c *Check, least, most int64, write func(Part) error) *Shorter {
	used := c.pages - c.rep.Free
	p := packing{c: c, next: firstPage, least: least, left: most, write: write}
	p.stay = used + used/32 + packedSlack
	saved := int64(c.pages-min(p.stay, c.pages)) * c.page
	if saved < least {
		return nil
	}
	copied := int64(c.usedFrom(p.stay)) * c.page
	if copied > most {
		return nil
	}
	p.taken.grow(c.pages)
	p.seen.grow(c.pages)
	root, ok := p.move(c.meta.Root)
	// Pages that a wrong pointer hides would become free, although a salvage needs them.
	reachedAll := firstPage+c.rep.Used+p.used == used
	if !ok || !reachedAll {
		return nil
	}
	length := headerSize + 8 + 8*(p.end-p.used+packedSlack) // the unused pages before the end, plus slack in case the list does not fit among them
	n := (length + uint64(c.page) - 1) / uint64(c.page)
	at, ok := p.place(n, c.pages)
	if !ok || !p.shortens() {
		return nil
	}
	var ids []uint64
	for id := uint64(firstPage); id < p.end; id++ {
		if !p.taken.has(id) {
			ids = append(ids, id)
		}
	}
	if headerSize+8+8*len(ids) > int(n)*int(c.page) {
		return nil
	}
	s := &Shorter{Size: int64(p.end) * c.page, List: Part{int64(at) * c.page, make([]byte, n*uint64(c.page))}}
	putFreeList(s.List.Bytes, at, n-1, ids)
	m := *c.meta
	m.Root = root
	m.FreeList = at
	m.Pages = p.end
	s.putMetas(m)
	return s
}

// usedFrom returns how many pages from page id on are not free.
func (c *Check) usedFrom(id uint64) (n uint64) {
	for ; id < c.pages; id++ {
		if !c.free.has(id) {
			n++
		}
	}
	return n
}

// packedSlack is the number of spare pages that NewPacked allows for copies of branch pages and for
// the free list. It allows another 1/32 of the number of used pages.
const packedSlack = 16

// shortens reports whether the file can still shrink by the required amount.
func (p *packing) shortens() bool { return int64(p.c.pages-p.end)*p.c.page >= p.least }

// keep marks n pages, starting at id, as used by the packed file.
func (p *packing) keep(id, n uint64) {
	for i := id; i < id+n; i++ {
		p.taken.add(i)
	}
	p.end = max(p.end, id+n)
	p.used += n
}

// place allocates the first run of n free pages with IDs below end, and returns the ID of its first
// page.
func (p *packing) place(n, end uint64) (at uint64, ok bool) {
	run := uint64(0)
	for id := p.next; id < end; id++ {
		run++
		if !p.c.free.has(id) || p.taken.has(id) {
			run = 0
			continue
		}
		if run < n {
			continue
		}
		at = id + 1 - n
		p.keep(at, n)
		if n == 1 {
			p.next = id + 1
		}
		return at, true
	}
	return 0, false
}

// buffer returns a scratch buffer of n bytes, which is not zeroed. Each level of the tree has its
// own buffer, and p.depth selects it.
func (p *packing) buffer(n int64) []byte {
	for len(p.bufs) <= p.depth {
		p.bufs = append(p.bufs, nil)
	}
	if b := p.bufs[p.depth]; int64(cap(b)) < n {
		p.bufs[p.depth] = make([]byte, n)
	}
	return p.bufs[p.depth][:n]
}

// move packs the subtree rooted at page id, by copying the pages that lie beyond the limit and
// their ancestors. It returns the ID that the root has afterward. ok is false if packing must be
// abandoned.
func (p *packing) move(id uint64) (at uint64, ok bool) {
	c := p.c
	p.depth++
	if p.depth > deepest || id < firstPage || id >= c.pages {
		return 0, false
	}
	defer func() { p.depth-- }()
	b := p.buffer(c.page)
	if c.read(b, int64(id)*c.page, id) != nil {
		return 0, false
	}
	h := readHeader(b)
	inTree := h.flags == flagBranch || h.flags == flagLeaf
	if !inTree || h.id != id || h.overflow >= c.pages-id {
		return 0, false
	}
	n := 1 + h.overflow
	for i := id; i < id+n; i++ {
		if c.free.has(i) || !p.seen.add(i) {
			return 0, false
		}
	}
	stays := id+h.overflow < p.stay
	elementsEnd := headerSize + h.count*elementSize
	needsOverflow := !stays || elementsEnd > len(b)
	mayCopy := int64(n)*c.page <= p.left
	if h.overflow > 0 && needsOverflow && mayCopy {
		b = p.buffer(int64(n) * c.page)
		if c.read(b, int64(id)*c.page, id) != nil {
			return 0, false
		}
	}
	if elementsEnd > len(b) {
		return 0, false
	}
	children, ok := p.children(b, h)
	if !ok {
		return 0, false
	}
	moved := false
	for _, child := range children {
		from := ne.Uint64(child)
		page, ok := p.move(from)
		if !ok {
			return 0, false
		}
		if page != from {
			stays = false
			moved = true
			ne.PutUint64(child, page)
		}
	}
	if stays {
		p.keep(id, n)
		return id, true
	}
	at, ok = p.place(n, id)
	if !ok && !moved { // a large value with no free run before it stays, so earlier pages need not move either
		p.keep(id, n)
		p.stay = id + n
		return id, p.shortens()
	}
	if !ok {
		at, ok = p.place(n, c.pages)
	}
	p.left -= int64(n) * c.page
	if p.left < 0 {
		return 0, false
	}
	if int64(len(b)) < int64(n)*c.page { // a child of an overflowing page that was to stay has moved; bbolt creates no such bucket pages
		return 0, false
	}
	if ok {
		ne.PutUint64(b, at)
		ok = p.write(Part{int64(at) * c.page, b}) == nil
	}
	return at, ok
}

// children returns, for each child of page b, the slice of b that starts with the child's page ID,
// so that the caller can update the ID. Children with overflow pages come first: they need long
// runs of free pages, which are rare.
func (p *packing) children(b []byte, h header) (all [][]byte, ok bool) {
	long := 0
	for i := range h.count {
		child := b[headerSize+i*elementSize+8:] // of a branch
		if h.flags == flagLeaf {
			e := readElement(b, i)
			if e.flags != flagBucket {
				continue
			}
			from := e.pos + e.key
			if from+bucketSize > int64(len(b)) {
				return nil, false
			}
			child = b[from:]
			if ne.Uint64(child) == 0 { // the bucket is inline
				continue
			}
		}
		all = append(all, child)
		var below [headerSize]byte
		id := ne.Uint64(child)
		if id < firstPage || id >= p.c.pages {
			return nil, false
		}
		if err := p.c.read(below[:], int64(id)*p.c.page, id); err != nil {
			return nil, false
		}
		if readHeader(below[:]).overflow > 0 {
			all[long], all[len(all)-1] = all[len(all)-1], all[long]
			long++
		}
	}
	return all, true
}
