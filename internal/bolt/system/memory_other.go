//go:build !linux

package system

// MapZeros returns n zero bytes, which are on the heap on this system.
func MapZeros(n int) ([]byte, error) { return make([]byte, n), nil }

// PrefaultZeros does nothing on this system.
func PrefaultZeros([]byte) {}

// UnmapZeros does nothing, because the garbage collector frees the memory of MapZeros.
func UnmapZeros([]byte) {}

// DropMapping does nothing on this system.
func DropMapping([]byte) {}
