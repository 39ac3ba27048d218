package atomicfile

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// full lists the errors with which this system reports a full disk or an exceeded quota.
var full = fullErrors(runtime.GOOS)

func fullErrors(system string) []error {
	all := []error{syscall.ENOSPC, syscall.EDQUOT}
	if system == "windows" { // Go defines those two there, but Windows never returns them.
		const handleDiskFull, diskFull, diskQuotaExceeded syscall.Errno = 39, 112, 1295
		all = append(all, handleDiskFull, diskFull, diskQuotaExceeded)
	}
	return all
}

// IsFull reports whether err means that the disk is full or a quota is exceeded.
func IsFull(err error) bool {
	return slices.ContainsFunc(full, func(f error) bool { return errors.Is(err, f) })
}

// EndsFull is like IsFull, for the text of an error that does not wrap its cause.
func EndsFull(text string) bool {
	return slices.ContainsFunc(full, func(f error) bool { return strings.HasSuffix(text, f.Error()) })
}
