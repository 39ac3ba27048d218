//go:build !linux

package bolt

import (
	"errors"
	"math"
	"os"
	"runtime"
)

// initialMmap returns the size of the initial memory map. It is 0 on Windows, where a file is as
// long as its map. bbolt then doubles the map as needed, so the file is at most twice as long as
// its pages.
func initialMmap() int {
	if runtime.GOOS == "windows" {
		return 0
	}
	limit := addressLimit()
	return fittingMmap(func(n int64) bool { return uint64(n)+runtimeAddresses <= limit })
}

// readDisk is not implemented on this system.
func readDisk(*os.File, int64, []byte) error { return errors.ErrUnsupported }

// startWriting is not implemented on this system: the next sync writes everything.
func startWriting(*os.File, int64, int64) {}

// allocate is not implemented on this system.
func allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }

// unallocated returns 0. No holes are reported on this system, because allocate could not fill
// them.
func unallocated(*os.File) int64 { return 0 }

// nextHoleStart returns math.MaxInt64, which means that no hole follows; see unallocated.
func nextHoleStart(*os.File, int64) int64 { return math.MaxInt64 }

// holeEnd returns from, which means that there is no hole at that offset; see unallocated.
func holeEnd(_ *os.File, from int64) int64 { return from }

// keepAccessTime is not implemented on this system.
func keepAccessTime(*os.File) {}

// lockHolder returns a generic description, because this system does not report which process holds
// a lock.
func lockHolder(string) string { return "another process, or in this one" }

// openWatch exists on Linux only.
type openWatch struct{}

func watchOpens(*os.File, func(opened, closed int), func()) (*openWatch, error) {
	return nil, errors.ErrUnsupported
}

func (*openWatch) stop() {}

func (*openWatch) openElsewhere(string) bool { return false }

func dropMapping([]byte) {}

// mapZeros returns n zeros.
func mapZeros(n int) ([]byte, error) { return make([]byte, n), nil }

func unmapZeros([]byte) {}

func prefaultZeros([]byte) {}

// hasAttributes always returns true. The check for extended attributes is not implemented on this
// system, so every file is assumed to have some.
func hasAttributes(*os.File) bool { return true }
