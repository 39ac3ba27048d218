package journal

import (
	"os"
	"syscall"
)

// dsyncKept lists the local file systems (by statfs magic number) on which a write with O_DSYNC is
// known to wait for the device. On others, fsync is used.
var dsyncKept = map[int64]bool{
	0xef53:     true, // ext2, ext3, ext4
	0x58465342: true, // xfs
	0x9123683e: true, // btrfs
	0xf2f52010: true, // f2fs
}

// directTaken lists the file systems on which the ring is written with direct I/O. On these, a
// direct write invalidates the affected pages in the page cache, and the kernel falls back to a
// buffered write when necessary.
//
// bbolt maps the same file, so the kernel may be unable to drop a cached page, which then keeps its
// old bytes. No record is lost that way: only the journal writes the ring's pages, readers use
// copies of the records in memory, and the ring is read with direct I/O when the file is opened.
var directTaken = map[int64]bool{
	0xef53:     true, // ext2, ext3, ext4
	0x58465342: true, // xfs
}

func openHandle(path string) (*Handle, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	var fs syscall.Statfs_t
	err = syscall.Fstatfs(int(f.Fd()), &fs)
	if err != nil || !dsyncKept[int64(fs.Type)] {
		return &Handle{File: f}, nil
	}
	f.Close()
	if f, err = os.OpenFile(path, os.O_RDWR|syscall.O_DSYNC, 0); err != nil {
		return nil, err
	}
	h := &Handle{File: f, dsync: true}
	if directTaken[int64(fs.Type)] {
		// An error means that the file system or its device does not support O_DIRECT.
		h.direct, _ = os.OpenFile(path, os.O_RDWR|syscall.O_DSYNC|syscall.O_DIRECT, 0)
	}
	return h, nil
}

// badBlock lists the errors other than EIO with which a direct read reports an unreadable block: a
// bad medium, a wrong checksum, or a device error. A read through the page cache reports all of
// them as EIO.
var badBlock = []error{syscall.ENODATA, syscall.EILSEQ, syscall.EREMOTEIO}

// openDirect opens path for reading that bypasses the page cache.
func openDirect(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
}
