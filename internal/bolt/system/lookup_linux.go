package system

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// lookUp returns the identity and the size of the file at path. It does not request the file's
// timestamps: since Linux 6.13, the first write after such a request must set a new timestamp,
// which modifies the inode. The engine calls lookUp after every commit.
func lookUp(path string) (id FileID, size int64, err error) {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_NLINK|unix.STATX_SIZE, &s) == nil {
		return FileID{unix.Mkdev(s.Dev_major, s.Dev_minor), s.Ino, uint64(s.Nlink)}, int64(s.Size), nil
	}
	var old syscall.Stat_t // before Linux 4.11, and in some sandboxes
	err = syscall.Stat(path, &old)
	return FileID{uint64(old.Dev), old.Ino, uint64(old.Nlink)}, old.Size, err
}
