package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// The errors with which file systems such as network shares refuse to flush a directory, besides
// those that match errors.ErrUnsupported.
const (
	errInvalidFunction  = syscall.Errno(1)
	errInvalidParameter = syscall.Errno(87)
)

// openDir opens a directory, so that it can be synced. FlushFileBuffers needs write access. If the
// permissions or another program prevent that, the change may still be possible, so openDir opens
// the directory for reading.
func openDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|syscall.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return os.Open(dir)
	}
	return f, nil
}

// cannotSyncDir reports whether err means that f is a directory that the system is unable to sync.
// The change has been made, and nothing else would make it durable, so failing would only keep the
// database from working on such a file system. An error of the disk is not among these.
func cannotSyncDir(f *os.File, err error) bool {
	unsupported := errors.Is(err, errors.ErrUnsupported) || errors.Is(err, errInvalidFunction) || errors.Is(err, errInvalidParameter)
	if !unsupported && !errors.Is(err, fs.ErrPermission) {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.IsDir()
}
