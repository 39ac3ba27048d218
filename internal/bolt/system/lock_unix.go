//go:build unix && !solaris && !aix

package system

import (
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// TryLock takes the same lock as bbolt without waiting, or returns engine.ErrLocked. The lock
// belongs to the open file, so two opens in one process exclude each other. It is released when the
// process exits.
func TryLock(f *os.File, exclusive bool) error {
	how := syscall.LOCK_SH
	if exclusive {
		how = syscall.LOCK_EX
	}
	for {
		err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EWOULDBLOCK):
			return engine.ErrLocked
		case err != nil:
			return os.NewSyscallError("flock", err)
		}
		return nil
	}
}

// Unlock releases the lock on f.
func Unlock(f *os.File) {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // after an error, closing the file still releases the lock
}

// HandOverLock is called before bbolt locks f. It does nothing, because an open file can take its
// own lock again without releasing it.
func HandOverLock(*os.File) {}

// LockDirectory locks the directory name, so that only one process at a time creates a database
// file in it. It waits for the lock until the deadline. The second argument is the name of a lock
// file, which only Windows needs.
func LockDirectory(name, _ string, deadline time.Time) (unlock func(), err error) {
	dir, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	if err := LockUntil(dir, true, deadline); err != nil {
		dir.Close()
		return nil, err
	}
	return func() { dir.Close() }, nil
}
