package bolt

const (
	// runtimeAddresses is about how much address space a Go program has reserved when it starts.
	runtimeAddresses = 5 << 28 // 1.25 GiB
	// heapAddresses is the address space that initial maps leave to the program. A failure to
	// extend the heap is fatal, whereas a small map only makes bbolt remap the file sooner.
	heapAddresses = 512 << 20
)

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
