package system

import "strconv"

// InitialMapSize returns the size of the initial memory map. While the file is smaller, it can grow
// without a remap, which would wait for readers such as a backup. The map reserves address space,
// not memory. A process usually has 128 TiB of address space; once only an eighth is left, after
// about 1,800 files, further files get small maps.
func InitialMapSize() int {
	const large, left = 64 << 30, 16 << 40
	if hasAddressSpace(left) {
		return large * (strconv.IntSize / 64)
	}
	return fittingMmap(hasAddressSpace)
}
