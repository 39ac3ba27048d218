package unwritten

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

const (
	// pieceBytes is the maximum number of bytes that one system call drops or writes.
	pieceBytes = 256 << 10
	// windowBytes is the size of the aligned parts of the file that Reset handles in turn. The kernel
	// caches pages in aligned groups (folios) of up to 8 MiB, and may drop a whole group in place of a
	// part of it. No group crosses the end of a window.
	windowBytes = 16 << 20
)

// Reset removes the unwritten extents of f from the page cache, even if they are mapped, so that
// later writes to them reach the disk. The content of f does not change: what the cache held is
// written again, because it may be the only copy of data that is in use. The caller must then sync
// f. If that sync fails, the data is still in the cache, and the next Reset finds it.
//
// Nothing else may write to f during the call. Reset moves the offset of f. It does nothing unless
// f is on ext4, or on an overlayfs on top of ext4.
func Reset(f *os.File) (Report, error) {
	if !onExt4(f) {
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

// A piece is a part of an unwritten extent that is in the page cache.
type piece struct {
	span
	content []byte // nil if it is all zeros
}

// resetAll resets the spans, which are in ascending order. zero is zeroRange, except in tests.
func resetAll(f *os.File, spans []span, zero func(*os.File, span) error) (Report, error) {
	var r Report
	buf := make([]byte, pieceBytes)
	for _, window := range windows(spans) {
		if err := read(f, window, buf); err != nil {
			return r, err
		}
		if err := r.reset(f, window, zero); err != nil {
			return r, err
		}
	}
	return r, nil
}

// windows cuts the spans into pieces, and groups those by window.
func windows(spans []span) [][]piece {
	var all [][]piece
	last := int64(-1)
	for _, s := range spans {
		for from := s.from; from < s.to; {
			to := min(s.to, from-from%pieceBytes+pieceBytes)
			if window := from / windowBytes; window != last {
				all = append(all, nil)
				last = window
			}
			all[len(all)-1] = append(all[len(all)-1], piece{span: span{from, to}})
			from = to
		}
	}
	return all
}

// read sets the content of the pieces.
func read(f *os.File, pieces []piece, buf []byte) error {
	for i := range pieces {
		p := &pieces[i]
		n, err := f.ReadAt(buf[:p.to-p.from], p.from)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if bytes.Count(buf[:n], []byte{0}) < n {
			p.content = bytes.Clone(buf[:n])
		}
	}
	return nil
}

// write writes the content of the pieces to f. It continues after an error, and then names the bytes
// that it could not write.
func write(f *os.File, pieces ...piece) (err error) {
	for _, p := range pieces {
		if _, failed := f.WriteAt(p.content, p.from); failed != nil && err == nil {
			err = fmt.Errorf("from offset %d: %w", p.from, failed)
		}
	}
	return err
}

// reset removes the pieces of one window from the page cache, and writes their content again.
//
// Between those two system calls, only this process has the content. That cannot be avoided: the
// kernel has no call that corrects a page while it stays cached, and a direct write also drops the
// page first. So reset drops nothing until it has seen that the disk accepts the same writes.
func (r *Report) reset(f *os.File, pieces []piece, zero func(*os.File, span) error) error {
	defer clear(pieces) // to free their content
	if slices.ContainsFunc(pieces, func(p piece) bool { return p.content != nil }) {
		if err := write(f, pieces...); err != nil {
			return err
		}
		if err := atomicfile.SyncFile(f); err != nil {
			return err
		}
	}
	for _, p := range pieces {
		err := zero(f, p.span)
		if p.content == nil && unavailable(err) {
			continue // Reads cache such pages too, so this is no reason to keep a server from starting.
		}
		if err == nil {
			err = write(f, p)
		}
		if err != nil { // Even a call that has failed may have dropped pages, of any piece.
			if failed := write(f, pieces...); failed != nil {
				return fmt.Errorf("%w: %w", ErrDropped, failed)
			}
			return err
		}
		r.Dropped += p.to - p.from
		r.Rewritten += int64(len(p.content))
	}
	return nil
}

// zeroRange makes s read as zeros, and leaves its space allocated. It marks s as unwritten on the
// disk, if it is not. Unlike POSIX_FADV_DONTNEED, it also drops the pages that are mapped.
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
