package unwritten

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// pieceBytes is the number of bytes that Reset handles at a time.
const pieceBytes = 256 << 10

// Reset removes the unwritten extents of f from the page cache, even if they are mapped, so that
// later writes to them reach the disk. The content of f does not change: what the cache held is
// written again, because it may be the only copy of data that is in use. The caller must then sync
// f. If that sync fails, the data is still in the cache, and the next Reset finds it.
//
// Nothing else may write to f during the call. Reset moves the offset of f. It does nothing on file
// systems other than ext4 and overlayfs, which may be on top of ext4.
func Reset(f *os.File) (Report, error) {
	if !mayBeExt4(f) {
		return Report{}, nil
	}
	extents, err := unwrittenExtents(f)
	if err != nil {
		return Report{}, err
	}
	// Find all ranges first, because reading one makes the kernel cache what follows it.
	cached, err := cachedParts(f, extents)
	if err != nil || len(cached) == 0 {
		return Report{}, err
	}
	return resetAll(f, cached, zeroRange)
}

func mayBeExt4(f *os.File) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return false
	}
	return fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.OVERLAYFS_SUPER_MAGIC
}

// resetAll resets the spans piece by piece. zero is zeroRange, except in tests.
func resetAll(f *os.File, spans []span, zero func(*os.File, span) error) (Report, error) {
	var r Report
	buf := make([]byte, pieceBytes)
	for _, s := range spans {
		for from := s.from; from < s.to; from += pieceBytes {
			piece := span{from, min(from+pieceBytes, s.to)}
			if err := r.reset(f, piece, buf, zero); err != nil {
				return r, fmt.Errorf("bytes %d to %d: %w", piece.from, piece.to, err)
			}
		}
	}
	return r, nil
}

// reset removes one piece from the page cache, and writes it again unless it contains only zeros.
//
// Between those two system calls, only buf has the content. That cannot be avoided: the kernel has
// no call that corrects a page while it stays cached, and a direct write also drops the page first.
func (r *Report) reset(f *os.File, piece span, buf []byte, zero func(*os.File, span) error) error {
	n, err := f.ReadAt(buf[:piece.to-piece.from], piece.from)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	content := buf[:n]
	blank := bytes.Count(content, []byte{0}) == n

	zeroErr := zero(f, piece)
	if !blank { // A call that failed may have dropped the pages too.
		if _, err := f.WriteAt(content, piece.from); err != nil {
			return err
		}
	}
	switch {
	case zeroErr == nil:
	case blank && (unavailable(zeroErr) || atomicfile.IsFull(zeroErr)):
		return nil // Reads cache such pages too, so this is no reason to keep a server from starting.
	default:
		return zeroErr
	}
	r.Dropped += int64(n)
	if !blank {
		r.Rewritten += int64(n)
	}
	return nil
}

// zeroRange makes s read as zeros, and leaves its space allocated. On the disk, that changes nothing
// in an unwritten extent. Unlike POSIX_FADV_DONTNEED, it also drops the pages that are mapped.
func zeroRange(f *os.File, s span) error {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, s.from, s.to-s.from)
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fallocate", err)
		}
	}
}

// unavailable reports whether err means that the file system lacks a system call, or that a sandbox
// forbids it.
func unavailable(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.ENOTTY) || errors.Is(err, os.ErrPermission)
}
