//go:build darwin || freebsd

package bolt

import (
	"os"
	"syscall"
)

// diskSpace returns the number of bytes available to this process on the file's disk, and the
// disk's total size. Both are 0 if the operating system does not report them.
func diskSpace(file *os.File) (free, size int64) {
	var fs syscall.Statfs_t
	if err := syscall.Fstatfs(int(file.Fd()), &fs); err != nil {
		return 0, 0
	}
	return int64(fs.Bavail) * int64(fs.Bsize), int64(fs.Blocks) * int64(fs.Bsize)
}
