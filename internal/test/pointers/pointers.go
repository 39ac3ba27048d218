// Package pointers redirects the page numbers in a bbolt file to other valid pages, for tests. Such
// corruption leaves every page intact by itself, so flipping bits rarely produces it.
package pointers

import (
	"encoding/binary"
	"slices"
)

// File is the content of an intact bbolt file, with the places of its page numbers.
type File struct {
	Bytes    []byte
	Pages    []uint64  // the branch and leaf pages in use, each before its children
	Pointers []Pointer // Pointers[i] leads to Pages[i+1]
}

// A Pointer is the number of a child in a branch page, or of a bucket's root in a leaf page.
type Pointer struct {
	To    uint64
	Above []uint64 // the pages from the root of the file down to the one that holds the pointer
	At    int      // the offset of the number in the file
}

var ne = binary.NativeEndian

// Find locates the pointers in the latest transaction of an intact file.
func Find(b []byte) *File {
	const pageSizeField, rootField, txField = 24, 32, 64
	size := int(ne.Uint32(b[pageSizeField:]))
	meta := b
	if ne.Uint64(b[size+txField:]) > ne.Uint64(b[txField:]) {
		meta = b[size:]
	}
	f := &File{Bytes: b}
	f.visit(ne.Uint64(meta[rootField:]), size, nil)
	return f
}

func (f *File) visit(id uint64, size int, above []uint64) {
	f.Pages = append(f.Pages, id)
	above = append(slices.Clip(above), id)
	start := int(id) * size
	isBranch := ne.Uint16(f.Bytes[start+8:]) == 1
	for i := range int(ne.Uint16(f.Bytes[start+10:])) {
		element := start + 16 + 16*i
		at := element + 8
		if !isBranch {
			if isBucket := ne.Uint32(f.Bytes[element:]) == 1; !isBucket {
				continue
			}
			at = element + int(ne.Uint32(f.Bytes[element+4:])+ne.Uint32(f.Bytes[element+8:]))
		}
		if to := ne.Uint64(f.Bytes[at:]); to != 0 { // An inline bucket has no page.
			f.Pointers = append(f.Pointers, Pointer{to, above, at})
			f.visit(to, size, above)
		}
	}
}

// Redirect returns a copy of the file in which pointer i leads to the given page.
func (f *File) Redirect(i int, to uint64) []byte {
	b := slices.Clone(f.Bytes)
	ne.PutUint64(b[f.Pointers[i].At:], to)
	return b
}

// Tangle returns a copy of the file in which pointers are redirected as a fuzzer has chosen. Each
// four bytes of choices select a pointer and a page.
func (f *File) Tangle(choices []byte) []byte {
	b := slices.Clone(f.Bytes)
	for ; len(choices) >= 4; choices = choices[4:] {
		p := f.Pointers[int(binary.BigEndian.Uint16(choices))%len(f.Pointers)]
		ne.PutUint64(b[p.At:], f.Pages[int(binary.BigEndian.Uint16(choices[2:]))%len(f.Pages)])
	}
	return b
}

// Seeds returns choices for Tangle that form cycles. Each selects a distance, and leads all
// pointers of a level of the file to the page that is that far above them.
func (f *File) Seeds() (seeds [][]byte) {
	index := map[[2]int]int{} // of the seed, by level and distance
	for i, p := range f.Pointers {
		for k, to := range p.Above {
			key := [2]int{len(p.Above), k}
			if _, ok := index[key]; !ok {
				index[key] = len(seeds)
				seeds = append(seeds, nil)
			}
			seed := &seeds[index[key]]
			*seed = binary.BigEndian.AppendUint16(*seed, uint16(i))
			*seed = binary.BigEndian.AppendUint16(*seed, uint16(slices.Index(f.Pages, to)))
		}
	}
	return seeds
}
