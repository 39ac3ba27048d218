package system

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// KeepAccessTime stops reads of f from updating its access time, which would also modify the inode.
// Only the file's owner may request this.
func KeepAccessTime(f *os.File) {
	if flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0); err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags|unix.O_NOATIME)
	}
}

// HasAttributes reports whether a file has extended attributes or an ACL. It ignores the labels of
// security modules, which a new file gets automatically.
func HasAttributes(f *os.File) bool {
	names := make([]byte, 4096)
	n, err := unix.Flistxattr(int(f.Fd()), names)
	if err != nil {
		return errors.Is(err, unix.ERANGE)
	}
	for name := range strings.SplitSeq(string(names[:n]), "\x00") {
		if name != "" && !strings.HasPrefix(name, "security.") {
			return true
		}
	}
	return false
}

// ChangeTime returns when the file's content or attributes last changed. Unlike the modification
// time, it cannot be set by the program that copies a file.
func ChangeTime(info os.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}
