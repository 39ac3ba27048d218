//go:build unix

package host

import (
	"syscall"
	"time"
)

// CPUTime is like [ProcessorTime], with a resolution of a microsecond.
func CPUTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
