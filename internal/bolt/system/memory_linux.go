package system

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// MapZeros returns n zero bytes outside of the garbage-collected heap. A new journal needs up to a
// gigabyte of them.
func MapZeros(n int) ([]byte, error) {
	b, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err == nil {
		_ = syscall.Madvise(b, syscall.MADV_HUGEPAGE) // without huge pages it is only slower
	}
	return b, err
}

// PrefaultZeros makes the kernel back all of b, which comes from MapZeros, with physical memory
// now. That is ten times as fast as a page fault on the first use of each page. b must start at a
// page boundary. Before Linux 5.14 the call has no effect.
func PrefaultZeros(b []byte) { _ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) }

// UnmapZeros returns the memory of MapZeros to the system.
func UnmapZeros(b []byte) {
	if b != nil {
		_ = syscall.Munmap(b) // it fails only for memory that is not from MapZeros
	}
}

// DropMapping removes the pages of a file's read-only map from the process's page tables. They stay
// in the page cache, and the next access maps them again.
func DropMapping(b []byte) { _ = unix.Madvise(b, unix.MADV_DONTNEED) } // It only saves time.
