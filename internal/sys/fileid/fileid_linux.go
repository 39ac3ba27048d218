package fileid

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// of returns the ID of an open file. It does not request the file's timestamp of last change,
// because since Linux 6.13 that would force the next write to modify the inode; see lookUp in
// package bolt.
func of(f *os.File) ID { return ask(int(f.Fd()), "", unix.AT_EMPTY_PATH, f.Stat) }

func at(path string) ID {
	return ask(unix.AT_FDCWD, path, 0, func() (os.FileInfo, error) { return os.Stat(path) })
}

func ask(fd int, path string, flags int, stat func() (os.FileInfo, error)) (id ID) {
	var s unix.Statx_t
	if unix.Statx(fd, path, flags, unix.STATX_INO|unix.STATX_BTIME, &s) != nil {
		if info, err := stat(); err == nil { // before Linux 4.11, and in some sandboxes
			id.Number = info.Sys().(*syscall.Stat_t).Ino
		}
		return id
	}
	id.Number = s.Ino
	if s.Mask&unix.STATX_BTIME != 0 {
		id.Born = uint64(s.Btime.Sec)*1e9 + uint64(s.Btime.Nsec)
	}
	return id
}
