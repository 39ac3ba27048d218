package system

import (
	"errors"
	"math"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Allocate allocates disk space for the range [from, to) of f. Space that is already allocated is
// unchanged.
func Allocate(f *os.File, from, to int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, from, to-from)
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// Unallocated returns the number of bytes by which f is longer than its disk space. It returns 0 on
// file systems that are not known to allocate space in advance, such as ZFS.
func Unallocated(f *os.File) int64 {
	var fs unix.Statfs_t
	var stat unix.Stat_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || unix.Fstat(int(f.Fd()), &stat) != nil {
		return 0
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return max(0, stat.Size-stat.Blocks*512)
	}
	return 0
}

// NextHoleStart returns the first offset at or after from that is in a hole of f. Space that is
// allocated but has never been written may count as a hole too, and so does the end of the file.
// The result is math.MaxInt64 if from is at or beyond that end, or after an error. It moves the
// offset of f.
func NextHoleStart(f *os.File, from int64) int64 { return seek(f, from, unix.SEEK_HOLE) }

// HoleEnd returns the end of the hole that contains the offset from, or from itself if there is
// data at that offset. The result is math.MaxInt64 if no data follows, or after an error. It moves
// the offset of f.
func HoleEnd(f *os.File, from int64) int64 { return seek(f, from, unix.SEEK_DATA) }

// seek is like f.Seek, but returns math.MaxInt64 in place of an error.
func seek(f *os.File, from int64, whence int) int64 {
	at, err := f.Seek(from, whence)
	if err != nil {
		return math.MaxInt64
	}
	return at
}
