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

// KeepAttributes gives f the extended attributes of other, which include its ACL. It skips the
// labels of security modules, which a new file gets automatically.
func KeepAttributes(f, other *os.File) error {
	const longest = 64 << 10 // of the list of names, and of a value
	buf := make([]byte, longest)
	n, err := unix.Flistxattr(int(other.Fd()), buf)
	if err != nil { // The file system has none.
		return nil
	}
	var all error
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name == "" || strings.HasPrefix(name, "security.") {
			continue
		}
		if n, err = unix.Fgetxattr(int(other.Fd()), name, buf); err == nil {
			err = unix.Fsetxattr(int(f.Fd()), name, buf[:n], 0)
		}
		all = errors.Join(all, os.NewSyscallError("copy "+name, err))
	}
	return all
}

// ChangeTime returns when the file's content or attributes last changed. Unlike the modification
// time, it cannot be set by the program that copies a file.
func ChangeTime(info os.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}
