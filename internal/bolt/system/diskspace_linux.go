package system

import (
	"os"
	"syscall"
)

// DiskSpace returns the bytes available to this process on the file's disk, and the disk's size.
// Both are 0 if the system does not report them.
func DiskSpace(file *os.File) (free, size int64) {
	var fs syscall.Statfs_t
	if err := syscall.Fstatfs(int(file.Fd()), &fs); err != nil {
		return 0, 0
	}
	return spaceOf(&fs)
}

// spaceOf returns the available and the total bytes of a file system. It multiplies the block
// counts by the fragment size, not the block size. On some FUSE and NFS file systems the block size
// is the optimal transfer size, which is much larger.
func spaceOf(fs *syscall.Statfs_t) (free, size int64) {
	unit := int64(fs.Frsize)
	if unit == 0 { // before Linux 2.6
		unit = int64(fs.Bsize)
	}
	return int64(fs.Bavail) * unit, int64(fs.Blocks) * unit
}
