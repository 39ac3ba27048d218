package pagecheck

// Shorter describes the writes that remove the free pages from the end of a file: a new free list,
// and two meta pages that refer to the current tree or to a copy of it. The copy and the list go
// into pages that are currently free.
//
// The file survives a crash at any point if the parts are written in this order, each durable
// before the next begins: Tree and List, Metas[0], Metas[1]. The file can then be truncated to
// Size.
type Shorter struct {
	Size  int64  // bytes up to the last page
	Tree  []Part // the pages of the copy; nil if the tree stays where it is
	List  Part
	Metas [2]Part
}

// Part is a range of bytes to be written to the file at offset At.
type Part struct {
	At    int64
	Bytes []byte
}

// NewShorter plans the removal of the free pages at the end of the file of c. least is the minimum
// number of bytes to save, and NewShorter returns nil if it would save fewer. c must come straight
// from New, and the file must not have changed since.
func NewShorter(c *Check, least int64) *Shorter {
	// So far only the pages of the current free list are marked as used, and it will be replaced.
	unneeded := func(id uint64) bool { return c.free.has(id) || c.used.has(id) }
	end := c.pages
	for end > firstPage+1 && unneeded(end-1) {
		end--
	}
	length := headerSize + 8 + 8*(c.rep.Free+c.rep.Used) // upper bound: a large count, and the IDs, including the current list's own pages
	n := (length + uint64(c.page) - 1) / uint64(c.page)
	at, found := freeRun(c, n, firstPage, end)
	if !found { // all pages after the last used one are free, except for the current list
		at, found = freeRun(c, n, end, c.pages)
		if !found {
			return nil
		}
		end = at + n
	}
	s := &Shorter{Size: int64(end) * c.page}
	if int64(c.pages)*c.page-s.Size < least {
		return nil
	}
	s.List = Part{int64(at) * c.page, make([]byte, n*uint64(c.page))}
	var ids []uint64
	for id := uint64(firstPage); id < end; id++ {
		inNewList := id >= at && id < at+n
		if !inNewList && unneeded(id) {
			ids = append(ids, id)
		}
	}
	putFreeList(s.List.Bytes, at, n-1, ids)
	m := *c.meta
	m.FreeList = at
	m.Pages = end
	s.putMetas(m)
	return s
}

// putMetas fills s.Metas with two copies of m, which have the next two transaction IDs.
func (s *Shorter) putMetas(m Meta) {
	for i := range s.Metas {
		m.Tx++
		page := m.Tx % 2 // where bbolt writes the meta page of that transaction
		s.Metas[i] = Part{int64(page) * int64(m.PageSize), m.stored(page)}
	}
}

// freeRun returns the first n consecutive free pages in the range [from, end).
func freeRun(c *Check, n, from, end uint64) (at uint64, found bool) {
	run := uint64(0)
	for id := from; id < end; id++ {
		run++
		if !c.free.has(id) {
			run = 0
		} else if run == n {
			return id + 1 - n, true
		}
	}
	return 0, false
}

// putFreeList encodes a free list with the given page IDs into b. at is the ID of the page that b
// will be written to, and overflow is the number of further pages that b covers.
func putFreeList(b []byte, at, overflow uint64, ids []uint64) {
	ne.PutUint64(b, at)
	ne.PutUint16(b[8:], flagFree)
	ne.PutUint32(b[12:], uint32(overflow))
	rest := b[headerSize:]
	if len(ids) < 0xffff {
		ne.PutUint16(b[10:], uint16(len(ids)))
	} else {
		ne.PutUint16(b[10:], 0xffff)
		ne.PutUint64(rest, uint64(len(ids)))
		rest = rest[8:]
	}
	for i, id := range ids {
		ne.PutUint64(rest[8*i:], id)
	}
}
