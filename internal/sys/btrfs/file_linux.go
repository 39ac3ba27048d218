package btrfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// descriptor implements file.
type descriptor int

// onBtrfs returns f as a file on btrfs, or nil if it is on another file system.
func onBtrfs(f *os.File) file {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || uint32(fs.Type) != unix.BTRFS_SUPER_MAGIC {
		return nil
	}
	return descriptor(f.Fd())
}

// fsInfo mirrors struct btrfs_ioctl_fs_info_args, which has 1,024 bytes.
type fsInfo struct {
	_       uint64
	devices uint64
	_       [1008]byte
}

// ioctlFSInfo is BTRFS_IOC_FS_INFO, which needs no privileges. The bits that mean "read" depend on
// the architecture, so they are taken from another request that reads.
const ioctlFSInfo = unix.FS_IOC_GETFLAGS&0xe0000000 | unsafe.Sizeof(fsInfo{})<<16 | 0x94<<8 | 31

func (d descriptor) devices() (uint64, error) {
	var info fsInfo
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(d), ioctlFSInfo, uintptr(unsafe.Pointer(&info))); errno != 0 {
		return 0, errno
	}
	return info.devices, nil
}

func (d descriptor) attributes() (uint32, error) {
	return unix.IoctlGetUint32(int(d), unix.FS_IOC_GETFLAGS)
}

func (d descriptor) setAttributes(attributes uint32) error {
	return unix.IoctlSetPointerInt(int(d), unix.FS_IOC_SETFLAGS, int(attributes))
}
