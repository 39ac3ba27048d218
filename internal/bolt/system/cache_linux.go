package system

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// directBlock is the alignment and the largest length of a direct read.
const directBlock = 4096

// ReadDisk reads bytes of f from the disk, bypassing the page cache. On a file
// system that does not support this it returns an error.
func ReadDisk(f *os.File, at int64, b []byte) (err error) {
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
	if same, err := SameFile(info, f); err != nil || !same {
		return fmt.Errorf("cannot read %s bypassing the page cache, because the path may no longer refer to the open file: %w", f.Name(), errors.Join(err, errors.ErrUnsupported))
	}
	n, err := d.ReadAt(block, at)
	if copy(b, block[:n]) < len(b) {
		return errors.Join(err, io.ErrUnexpectedEOF)
	}
	return nil
}

// mostUnwritten limits the bytes that StartWriting leaves in flight.
const mostUnwritten = 4 << 20

// StartWriting asks the kernel to start writing a range of f to the disk. It then waits for any
// such writes that lie more than mostUnwritten bytes before the end of that range. This limits the
// data in flight, so the journal's writes never queue behind more than mostUnwritten bytes.
//
// If a write fails, the wait consumes its error, and the next sync of f returns nil. To see the
// error, the caller must sync another descriptor that was opened before the write.
func StartWriting(f *os.File, from, length int64) {
	_ = unix.SyncFileRange(int(f.Fd()), from, length, unix.SYNC_FILE_RANGE_WRITE)
	if before := from + length - mostUnwritten; before > 0 {
		_ = unix.SyncFileRange(int(f.Fd()), 0, before, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
	}
}
