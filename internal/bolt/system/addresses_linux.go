package system

import (
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasAddressSpace reports whether the process has n bytes of address space left. It does not try to
// map them: an emulator allocates memory for every page of a map, and under a limit the attempt
// could make an allocation in another goroutine fail.
func hasAddressSpace(n int64) bool {
	all := AddressSpace()
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_AS, &limit) == nil {
		all = min(all, limit.Cur)
	}
	var pages uint64
	statm, _ := os.ReadFile("/proc/self/statm")
	if _, err := fmt.Sscan(string(statm), &pages); err != nil {
		// Without /proc, large maps cannot be counted, so allow none.
		return uint64(n)+runtimeAddresses <= min(all, 1<<40)
	}
	return uint64(n)+pages*uint64(os.Getpagesize()) <= all
}

// AddressSpace returns the size of the process's address space, which is only 512 GiB on some arm64
// kernels. The first thread's stack is at its end, and AT_RANDOM is an address in that stack.
func AddressSpace() uint64 {
	const atRandom = 25
	vector, _ := unix.Auxv()
	for _, entry := range vector {
		if entry[0] == atRandom {
			return uint64(entry[1])
		}
	}
	if strconv.IntSize < 64 {
		return 3 << 30
	}
	return 512 << 30
}
