package system

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/windows"

	"github.com/liap-tui/savepoint/engine"
)

// A lock on one of these byte offsets, far beyond the end of the file, represents a lock on the
// entire file. bbolt locks bboltByte. This package must unlock that byte before bbolt locks it,
// because locking a byte twice fails even on the same descriptor. The package therefore also locks
// ownByte, which stays locked while the file is open.
const (
	bboltByte = 1<<64 - 1
	ownByte   = 1<<64 - 2
)

// TryLock takes the locks of this package and of bbolt without waiting, or returns
// engine.ErrLocked. They are released when the process exits.
func TryLock(f *os.File, exclusive bool) error {
	if err := lockByte(f, ownByte, exclusive); err != nil {
		return err
	}
	err := lockByte(f, bboltByte, exclusive)
	if err != nil {
		unlockByte(f, ownByte)
	}
	return err
}

// HandOverLock unlocks bboltByte, so that bbolt can lock it immediately afterwards. ownByte stays
// locked, so only a program that does not use this package could take the lock in between.
func HandOverLock(f *os.File) { unlockByte(f, bboltByte) }

// Unlock releases both locks on f.
func Unlock(f *os.File) {
	unlockByte(f, bboltByte)
	unlockByte(f, ownByte)
}

func lockByte(f *os.File, at uint64, exclusive bool) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, place(at))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING) {
		return engine.ErrLocked
	}
	return os.NewSyscallError("LockFileEx", err)
}

func unlockByte(f *os.File, at uint64) {
	_ = windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, place(at)) // after an error, closing the file still releases the lock
}

func place(at uint64) *windows.Overlapped {
	return &windows.Overlapped{Offset: uint32(at), OffsetHigh: uint32(at >> 32)}
}

// LockDirectory excludes other callers that pass the same directory name and lockName, and waits
// for them until the deadline. Windows cannot lock directories, so it opens the file lockName in
// the directory exclusively instead. The system removes that file when it is closed, even after a
// crash.
func LockDirectory(name, lockName string, deadline time.Time) (unlock func(), err error) {
	path, err := windows.UTF16PtrFromString(filepath.Join(name, lockName))
	if err != nil {
		return nil, err
	}
	for {
		h, err := windows.CreateFile(path, windows.GENERIC_WRITE|windows.DELETE, 0, nil, windows.OPEN_ALWAYS, windows.FILE_ATTRIBUTE_HIDDEN|windows.FILE_FLAG_DELETE_ON_CLOSE, 0)
		if err == nil {
			return func() { _ = windows.CloseHandle(h) }, nil
		}
		held := errors.Is(err, windows.ERROR_SHARING_VIOLATION)
		if !held && !errors.Is(err, syscall.ERROR_ACCESS_DENIED) { // access is also denied while the file is being removed
			return nil, os.NewSyscallError("CreateFile", err)
		}
		if time.Now().After(deadline) {
			if held {
				err = engine.ErrLocked
			}
			return nil, err
		}
		time.Sleep(LockPause)
	}
}
