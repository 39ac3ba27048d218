package journal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
)

// DirectReader reads a file with direct I/O, which bypasses the page cache and returns the bytes
// that the device holds. If the file system does not support that, it reads through the cache. It
// is not safe for concurrent use, and is fast only for sequential reads.
type DirectReader struct {
	file   *os.File
	direct direct // nil if direct reading is not supported
	lent   bool   // the reader does not own direct
	window []byte // holds n bytes of the file, starting at offset at
	most   int    // bytes per read
	at     int64
	n      int
}

// direct is a file that is read bypassing the page cache.
type direct interface {
	io.ReaderAt
	io.Closer
}

// window is the number of bytes that a reader from NewDirectReader reads from the file at once. Go
// allocates a buffer of this size at a page boundary, as direct I/O requires.
const window = 1 << 20

// NewDirectReader returns a DirectReader for sequential reads of f. The caller must close both the
// reader and f.
func NewDirectReader(f *os.File) *DirectReader { return newDirectReader(f, OpenDirect(f), window) }

// NewScatteredReader is like NewDirectReader, but for random access: it reads only the requested
// blocks. direct must be the result of OpenDirect(f), and closing the reader does not close it. If
// the disk cannot read a block, the reader returns an error that matches syscall.EIO.
func NewScatteredReader(f, direct *os.File) *DirectReader {
	r := newDirectReader(f, direct, scattered)
	r.lent = true
	return r
}

// OpenDirect reopens f for direct reads, which bypass the page cache. It returns nil if that is not
// supported, or if f is no longer at its path.
func OpenDirect(f *os.File) *os.File {
	direct, err := openDirect(f.Name())
	if err != nil {
		return nil
	}
	have, err := direct.Stat()
	same, err2 := f.Stat()
	if err != nil || err2 != nil || !os.SameFile(have, same) {
		direct.Close()
		return nil
	}
	return direct
}

// scattered is the maximum number of bytes that a reader from NewScatteredReader reads from the
// file at once.
const scattered = 4 * Align

func newDirectReader(f, direct *os.File, most int) *DirectReader {
	r := &DirectReader{file: f, most: most}
	if direct != nil {
		r.direct = direct
		r.window = make([]byte, max(most, 64<<10)) // a smaller buffer may not be page-aligned
	}
	return r
}

// Forget discards the buffered bytes, so that the next ReadAt reads from the disk again.
func (r *DirectReader) Forget() { r.n = 0 }

// ReadAt implements io.ReaderAt, but is not safe for concurrent use. After a direct read fails, it
// falls back to the page cache permanently.
func (r *DirectReader) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && r.direct != nil {
		at := off + int64(n)
		if at < r.at || at >= r.at+int64(r.n) {
			r.at = at / Align * Align
			size := r.most
			if r.lent { // no read-ahead
				needed := int(at-r.at) + len(p) - n
				size = min(size, (needed+Align-1)/Align*Align)
			}
			r.n, err = r.direct.ReadAt(r.window[:size], r.at)
			if r.lent && unreadable(err) { // the error may be from another block
				r.n, err = r.direct.ReadAt(r.window[:Align], r.at)
				if unreadable(err) {
					r.n = 0
					return n, fmt.Errorf("%w: %w", syscall.EIO, err)
				}
			}
			if err != nil && err != io.EOF {
				r.Close()
				r.direct = nil
				r.n = 0
				break
			}
			if at >= r.at+int64(r.n) {
				return n, io.EOF
			}
		}
		n += copy(p[n:], r.window[at-r.at:r.n])
	}
	if n == len(p) {
		return n, nil
	}
	more, err := r.file.ReadAt(p[n:], off+int64(n))
	return n + more, err
}

// unreadable reports whether err means that the disk cannot return a block.
func unreadable(err error) bool {
	return errors.Is(err, syscall.EIO) || slices.ContainsFunc(badBlock, func(bad error) bool { return errors.Is(err, bad) })
}

// Close closes the reader, but not the file that it was created for.
func (r *DirectReader) Close() error {
	if r.direct == nil || r.lent {
		return nil
	}
	return r.direct.Close()
}
