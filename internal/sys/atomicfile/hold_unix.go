//go:build unix && !solaris && !aix

package atomicfile

import (
	"errors"
	"os"
	"syscall"
)

func flock(f *os.File) error {
	for {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// hold locks a file, and returns false if another process holds the lock. On a file system without
// locks, hold always returns true and the function left always returns false, so no file is treated
// as abandoned.
func hold(f *os.File) bool { return !errors.Is(flock(f), syscall.EWOULDBLOCK) }

// left reports whether a file is abandoned, that is, not locked by any process. If so, the caller
// now holds the lock.
func left(f *os.File) bool { return flock(f) == nil }
