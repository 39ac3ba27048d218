//go:build freebsd || netbsd || dragonfly

package system

import (
	"math"

	"golang.org/x/sys/unix"
)

// addressLimit returns the limit on the process's address space.
func addressLimit() uint64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur)
}
