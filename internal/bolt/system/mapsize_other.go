//go:build !linux

package system

import "runtime"

// InitialMapSize returns the size of the initial memory map. It is 0 on Windows, where a file is as
// long as its map. bbolt then doubles the map as needed, so the file is at most twice as long as
// its pages.
func InitialMapSize() int {
	if runtime.GOOS == "windows" {
		return 0
	}
	limit := addressLimit()
	return fittingMmap(func(n int64) bool { return uint64(n)+runtimeAddresses <= limit })
}
