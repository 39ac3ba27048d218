package bolt

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// lookUp returns the identity and the size of the file at path. It does not request the file's
// timestamps: since Linux 6.13, the first write after such a request must set a new timestamp,
// which modifies the inode. The engine calls lookUp after every commit.
func lookUp(path string) (id fileID, size int64, err error) {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_NLINK|unix.STATX_SIZE, &s) == nil {
		return fileID{unix.Mkdev(s.Dev_major, s.Dev_minor), s.Ino, uint64(s.Nlink)}, int64(s.Size), nil
	}
	var old syscall.Stat_t // before Linux 4.11, and in some sandboxes
	err = syscall.Stat(path, &old)
	return fileID{uint64(old.Dev), old.Ino, uint64(old.Nlink)}, old.Size, err
}

// diskSpace returns the bytes available to this process on the file's disk, and the disk's size.
// Both are 0 if the system does not report them.
func diskSpace(file *os.File) (free, size int64) {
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

// directBlock is the alignment and the largest length of a direct read.
const directBlock = 4096

// readDisk reads bytes of f from the disk, bypassing the page cache. On a file
// system that does not support this it returns an error.
func readDisk(f *os.File, at int64, b []byte) (err error) {
	if at%directBlock != 0 || len(b) > directBlock {
		return fmt.Errorf("read %d bytes at offset %d bypassing the page cache: %w", len(b), at, errors.ErrUnsupported)
	}
	block, err := syscall.Mmap(-1, 0, directBlock, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	defer func() { err = errors.Join(err, syscall.Munmap(block)) }()
	d, err := os.OpenFile(f.Name(), os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	info, err := d.Stat()
	if err != nil {
		return err
	}
	if same, err := sameFile(info, f); err != nil || !same {
		return fmt.Errorf("cannot read %s bypassing the page cache, because the path may no longer refer to the open file: %w", f.Name(), errors.Join(err, errors.ErrUnsupported))
	}
	n, err := d.ReadAt(block, at)
	if copy(b, block[:n]) < len(b) {
		return errors.Join(err, io.ErrUnexpectedEOF)
	}
	return nil
}

// startWriting asks the kernel to start writing a range of f to the disk. It then waits for any
// such writes that lie more than mostUnwritten bytes before the end of that range. This limits the
// data in flight, so the journal's writes never queue behind more than mostUnwritten bytes.
//
// If a write fails, the wait consumes its error, and the next sync of f returns nil. To see the
// error, the caller must sync another descriptor that was opened before the write.
func startWriting(f *os.File, from, length int64) {
	_ = unix.SyncFileRange(int(f.Fd()), from, length, unix.SYNC_FILE_RANGE_WRITE)
	if before := from + length - mostUnwritten; before > 0 {
		_ = unix.SyncFileRange(int(f.Fd()), 0, before, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
	}
}

const mostUnwritten = 4 << 20

// allocate allocates disk space for the range [from, to) of f. Space that is already allocated is
// unchanged.
func allocate(f *os.File, from, to int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, from, to-from)
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// unallocated returns the number of bytes by which f is longer than its disk space. It returns 0 on
// file systems that are not known to allocate space in advance, such as ZFS.
func unallocated(f *os.File) int64 {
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

// nextHoleStart returns the first offset at or after from that is in a hole of f. Space that is
// allocated but has never been written may count as a hole too, and so does the end of the file.
// The result is math.MaxInt64 if from is at or beyond that end, or after an error. It moves the
// offset of f.
func nextHoleStart(f *os.File, from int64) int64 { return seek(f, from, unix.SEEK_HOLE) }

// holeEnd returns the end of the hole that contains the offset from, or from itself if there is
// data at that offset. The result is math.MaxInt64 if no data follows, or after an error. It moves
// the offset of f.
func holeEnd(f *os.File, from int64) int64 { return seek(f, from, unix.SEEK_DATA) }

// seek is like f.Seek, but returns math.MaxInt64 in place of an error.
func seek(f *os.File, from int64, whence int) int64 {
	at, err := f.Seek(from, whence)
	if err != nil {
		return math.MaxInt64
	}
	return at
}

// keepAccessTime stops reads of f from updating its access time, which would also modify the inode.
// Only the file's owner may request this.
func keepAccessTime(f *os.File) {
	if flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0); err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags|unix.O_NOATIME)
	}
}

// lockHolder describes the process that holds the file's lock, if the system reports it.
func lockHolder(path string) string {
	pid, err := flockOwner(path)
	switch {
	case err != nil || pid <= 0:
		return "another process, or in this one"
	case pid == os.Getpid():
		return fmt.Sprintf("this process already (pid %d)", pid)
	}
	return fmt.Sprintf("the process with pid %d", pid)
}

// flockOwner returns the process that holds the flock on the file at path, or 0 if it finds none.
// It searches /proc/locks, whose lines have the form "7: FLOCK ADVISORY WRITE 1234 00:2b:8675309 0
// EOF". Here 1234 is the process, and the next field is the file's device and inode.
func flockOwner(path string) (pid int, err error) {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return 0, err
	}
	f, err := os.Open("/proc/locks")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	major := st.Dev>>8&0xfff | st.Dev>>32&^0xfff
	minor := st.Dev&0xff | st.Dev>>12&^0xff
	file := fmt.Sprintf("%02x:%02x:%d", major, minor, st.Ino)
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 6 || fields[1] != "FLOCK" || fields[5] != file {
			continue // another lock, or a waiting process, whose line has "->" as an additional field
		}
		if _, err := fmt.Sscan(fields[4], &pid); err == nil {
			return pid, nil
		}
	}
	return 0, nil
}

// dropMapping removes the pages of a file's read-only map from the process's page tables. They stay
// in the page cache, and the next access maps them again.
func dropMapping(b []byte) { _ = unix.Madvise(b, unix.MADV_DONTNEED) } // It only saves time.

// mapZeros returns n zero bytes outside of the garbage-collected heap. A new journal needs up to a
// gigabyte of them.
func mapZeros(n int) ([]byte, error) {
	b, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err == nil {
		_ = syscall.Madvise(b, syscall.MADV_HUGEPAGE) // without huge pages it is only slower
	}
	return b, err
}

// unmapZeros returns the memory of mapZeros to the system.
func unmapZeros(b []byte) {
	if b != nil {
		_ = syscall.Munmap(b) // it fails only for memory that is not from mapZeros
	}
}

// prefaultZeros makes the kernel back all of b, which comes from mapZeros, with physical memory
// now. That is ten times as fast as a page fault on the first use of each page. b must start at a
// page boundary. Before Linux 5.14 the call has no effect.
func prefaultZeros(b []byte) { _ = unix.Madvise(b, unix.MADV_POPULATE_WRITE) }

// hasAttributes reports whether a file has extended attributes or an ACL. It ignores the labels of
// security modules, which a new file gets automatically.
func hasAttributes(f *os.File) bool {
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
