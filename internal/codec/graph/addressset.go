package graph

import "math/bits"

// An occupancy is a set of address ranges, as a bitmap with one bit for each byte. The zero value
// is empty.
type occupancy struct {
	index  map[uintptr]int32 // maps a page number to its index in pages
	pages  []pageBitmap
	recent [256]struct { // a cache of index, because consecutive nodes are seldom on one page
		number uintptr // the page number plus 1; 0 if the entry is unused
		index  int32
	}
}

const pageSize = 4096

type pageBitmap [pageSize / 64]uint64

// page returns the bitmap of the page that contains an address.
func (o *occupancy) page(address uintptr) *pageBitmap {
	number := address / pageSize
	r := &o.recent[number%uintptr(len(o.recent))]
	if r.number != number+1 {
		i, ok := o.index[number]
		if !ok {
			if o.index == nil {
				o.index = map[uintptr]int32{}
			}
			i = int32(len(o.pages))
			o.index[number], o.pages = i, append(o.pages, pageBitmap{})
		}
		r.number, r.index = number+1, i
	}
	return &o.pages[r.index]
}

// mark adds the address range from start up to end to the set. It reports whether the range
// overlaps what was already in the set.
func (o *occupancy) mark(start, end uintptr) bool { return o.visit(start, end, ^uint64(0)) }

// any reports whether the address range from start up to end overlaps the set.
func (o *occupancy) any(start, end uintptr) bool { return o.visit(start, end, 0) }

func (o *occupancy) visit(start, end uintptr, set uint64) (overlaps bool) {
	number := start / pageSize
	size := end - start
	shift := start % 64
	r, i := &o.recent[number%uintptr(len(o.recent))], start%pageSize/64
	if r.number != number+1 || shift+size > 128 || i+1 >= uintptr(len(pageBitmap{})) {
		return o.visitWords(start, end, set)
	}
	// Most nodes lie within two words of a recent page.
	page := &o.pages[r.index]
	low, high := ^(^uint64(0)<<(shift+size))>>shift<<shift, ^uint64(0)>>(128-shift-size)
	overlaps = page[i]&low|page[i+1]&high != 0
	page[i] |= low & set
	page[i+1] |= high & set
	return overlaps
}

func (o *occupancy) visitWords(start, end uintptr, set uint64) (overlaps bool) {
	for first, last := start, end-1; first <= last; first = first | 63 + 1 {
		mask := ^uint64(0) << (first % 64)
		if last < first|63 {
			mask &= ^uint64(0) >> (63 - last%64)
		}
		page := o.page(first)
		word := &page[first/64%uintptr(len(page))]
		overlaps = overlaps || *word&mask != 0
		*word |= mask & set
	}
	return overlaps
}

func (o *occupancy) reset() {
	clear(o.index)
	clear(o.recent[:])
	o.pages = o.pages[:0]
}

// An addressFilter is a Bloom filter of addresses that is small enough to stay in the CPU's cache.
type addressFilter [1 << 8]uint64

func (f *addressFilter) bit(address uintptr) (word *uint64, mask uint64) {
	h := uint64(address) * hashFactor >> bits.LeadingZeros64(uint64(64*len(f)-1))
	return &f[h/64], 1 << (h % 64)
}

func (f *addressFilter) add(address uintptr) {
	word, mask := f.bit(address)
	*word |= mask
}

// mayHave reports whether an address may have been added. It can return false positives, but no
// false negatives.
func (f *addressFilter) mayHave(address uintptr) bool {
	word, mask := f.bit(address)
	return *word&mask != 0
}
