//go:build darwin || freebsd

package system

import (
	"os"
	"syscall"
)

// DiskSpace returns the number of bytes available to this process on the file's disk, and the
// disk's total size. Both are 0 if the operating system does not report them.
func DiskSpace(file *os.File) (free, size int64) {
	var fs syscall.Statfs_t
	if err := syscall.Fstatfs(int(file.Fd()), &fs); err != nil {
		return 0, 0
	}
	blocks := max(0, int64(fs.Bavail)) // It is negative on FreeBSD once root has used its share.
	if os.Geteuid() == 0 {
		blocks = int64(fs.Bfree)
	}
	return blocks * int64(fs.Bsize), int64(fs.Blocks) * int64(fs.Bsize)
}
