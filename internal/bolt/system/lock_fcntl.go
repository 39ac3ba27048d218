//go:build solaris || aix

package system

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// TryLock takes the same lock as bbolt without waiting, or returns engine.ErrLocked. On these
// systems the lock belongs to the process, so it excludes other processes but not a second open in
// this one.
func TryLock(f *os.File, exclusive bool) error {
	how := int16(syscall.F_RDLCK)
	if exclusive {
		how = syscall.F_WRLCK
	}
	for {
		err := setLock(f, how)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.EACCES):
			return engine.ErrLocked
		}
		return os.NewSyscallError("fcntl", err)
	}
}

// Unlock releases the lock on f.
func Unlock(f *os.File) { _ = setLock(f, syscall.F_UNLCK) }

func setLock(f *os.File, how int16) error {
	return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: how, Whence: io.SeekStart})
}

// HandOverLock is called before bbolt locks f. It does nothing, because a process can take its own
// lock again without releasing it.
func HandOverLock(*os.File) {}

// LockDirectory does nothing, because these systems cannot lock directories. If two processes
// create a file concurrently, one may find that its file was replaced.
func LockDirectory(string, string, time.Time) (unlock func(), err error) { return func() {}, nil }
