package system

import "math/bits"

const (
	// smallMmap is the largest initial memory map outside Linux, and wherever address space is
	// limited; see InitialMapSize.
	smallMmap = 1 << 30
	// runtimeAddresses is about how much address space a Go program has reserved when it starts.
	runtimeAddresses = 5 << 28 // 1.25 GiB
	// heapAddresses is the address space that initial maps leave to the program. A failure to
	// extend the heap is fatal, whereas a small map only makes bbolt remap the file sooner.
	heapAddresses = 512 << 20
)

// MapSizeFor returns the size of the smallest map that bbolt uses for pages that end at the offset
// end: a power of two up to 1 GiB, and then a multiple of 1 GiB.
func MapSizeFor(end int64) int64 {
	if end < 1<<30 {
		return 1 << bits.Len64(uint64(end))
	}
	return (end>>30 + 1) << 30
}

// fittingMmap returns the largest initial map, up to smallMmap, that leaves address space for the
// heap and for a second map, which a vacuum needs. has reports whether n bytes are left. A result
// of 0 makes bbolt start with the size of the file.
func fittingMmap(has func(n int64) bool) int {
	for size := smallMmap; size >= 16<<20; size /= 2 {
		if has(2*int64(size) + heapAddresses) {
			return size
		}
	}
	return 0
}
